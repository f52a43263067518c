"use client"
import { useChat } from "@ai-sdk/react"
import { isToolUIPart, type FileUIPart, type UIMessage } from "ai"
import { useState } from "react"
import { useStoredChat } from "starcite/ai/react"
import { textOf } from "@/lib/text.ts"
import { ChatStatus } from "./chat-status.tsx"
import { Composer } from "./composer.tsx"
import { Message, QueuedMessage } from "./message.tsx"
import { useNotice } from "./notices.tsx"
import { Scroller } from "./scroller.tsx"
import { ShareButton } from "./share-button.tsx"
import { useTransport, useTransports } from "./transport-provider.tsx"
import { Welcome } from "./welcome.tsx"

/** A screen reader gets an answer once it has ended, and not word by word. */
function announcementOf(answer: UIMessage) {
  const states = answer.parts.filter(isToolUIPart).map(({ state }) => state)
  const isWaiting = states.includes("approval-requested") || states.includes("input-available")
  return `${textOf(answer)} ${isWaiting ? "A tool needs your response." : ""}`.trim()
}

type Props = { id: string; history?: UIMessage[]; onStart?: () => void }

export function Chat({ id, history, onStart }: Props) {
  const [announcement, setAnnouncement] = useState("")
  const transport = useTransport(id)
  const chat = useChat({
    id,
    transport,
    messages: history,
    sendAutomaticallyWhen: transport.shouldContinue,
    onFinish: ({ message, isAbort }) => setAnnouncement(isAbort ? "" : announcementOf(message)),
    onError: error => console.error(error),
  })
  const stored = useStoredChat(chat, transport)
  const { details, hasOlder, isLoaded, queued } = stored
  const notify = useNotice()
  const { addStarted } = useTransports()
  const [sentCount, setSentCount] = useState(0)

  function send(text: string, files: FileUIPart[] = []) {
    if (chat.messages.length === 0) addStarted({ transport, title: text || files[0].filename! })
    chat.sendMessage(text ? { text, files } : { files })
    setSentCount(count => count + 1)
    onStart?.()
  }
  const loadOlder = () =>
    transport.loadOlder().catch(() => notify("The older messages could not be loaded."))

  const isNew = chat.messages.length === 0 && (isLoaded || onStart)
  const isBusy = chat.status === "submitted" || chat.status === "streaming"
  return (
    <>
      <main className="chat" aria-busy={isBusy}>
        <header>{chat.messages.length > 0 && <ShareButton id={id} />}</header>
        <Scroller firstId={chat.messages[0]?.id} sentCount={sentCount}>
          {isNew && <Welcome onAsk={send} />}
          {hasOlder && <button onClick={loadOlder}>Older messages</button>}
          {/* The history from the server is visible before the transport can change it. */}
          <fieldset disabled={!isLoaded && !chat.error}>
            {chat.messages.map((message, index) => (
              <Message
                // All versions of a message share this key, so their buttons keep the focus.
                key={chat.messages[index - 1]?.id ?? "first"}
                chat={chat}
                transport={transport}
                message={message}
                details={details[message.id]}
              />
            ))}
          </fieldset>
          <ChatStatus chat={chat} stored={stored} isBusy={isBusy} />
          {queued.map(message => (
            <QueuedMessage
              key={message.id}
              message={message}
              onRemove={() => transport.unqueue(message.id)}
            />
          ))}
        </Scroller>
        <Composer
          // The start page has another id after each reload.
          draftId={onStart && sentCount === 0 ? "new" : id}
          hasUnsent={chat.messages.some(message => details[message.id]?.status === "unsent")}
          queued={queued}
          onUnqueue={messageId => transport.unqueue(messageId)}
          onSend={send}
          onStop={isBusy ? () => chat.stop() : undefined}
        />
      </main>
      <div role="status" className="spoken">
        {isBusy ? "Answering" : announcement}
      </div>
    </>
  )
}
