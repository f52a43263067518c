"use client"
import { useChat } from "@ai-sdk/react"
import {
  lastAssistantMessageIsCompleteWithApprovalResponses as hasApprovals,
  lastAssistantMessageIsCompleteWithToolCalls as hasOutputs,
  type FileUIPart,
  type UIMessage,
} from "ai"
import { useMemo, useState } from "react"
import { StarciteChatTransport } from "starcite/ai"
import { useStoredChat } from "starcite/ai/react"
import { useClient } from "./client-provider.tsx"
import { Composer } from "./composer.tsx"
import { Message, QueuedMessage } from "./message.tsx"
import { useNotice } from "./notices.tsx"
import { Scroller } from "./scroller.tsx"
import { ShareButton } from "./share-button.tsx"
import { Welcome } from "./welcome.tsx"

type Props = { id: string; history?: UIMessage[]; onStart?: () => void }

export function Chat({ id, history, onStart }: Props) {
  const starcite = useClient()
  const transport = useMemo(
    () => new StarciteChatTransport(starcite, id, { queue: true }),
    [starcite, id],
  )
  const chat = useChat({
    id,
    transport,
    messages: history,
    sendAutomaticallyWhen: state => hasApprovals(state) || hasOutputs(state),
  })
  const { details, hasOlder, isLoaded, lastStatus, queued } = useStoredChat(chat, transport)
  const notify = useNotice()
  const [sentCount, setSentCount] = useState(0)

  function send(text: string, files?: FileUIPart[]) {
    chat.sendMessage({ text, files })
    setSentCount(count => count + 1)
    onStart?.()
  }
  const loadOlder = () => transport.loadOlder().catch(error => notify(error.message))

  const isNew = chat.messages.length === 0 && (isLoaded || onStart)
  const isBusy = chat.status === "submitted" || chat.status === "streaming"
  const isIncomplete = !isBusy && (lastStatus === "failed" || lastStatus === "lost")
  return (
    <main className="chat" aria-busy={isBusy}>
      <header>{chat.messages.length > 0 && <ShareButton id={id} />}</header>
      <Scroller sentCount={sentCount}>
        {isNew && <Welcome onAsk={send} />}
        {hasOlder && <button onClick={loadOlder}>Older messages</button>}
        {/* The history from the server is visible before the transport can change it. */}
        <fieldset disabled={!isLoaded && !chat.error}>
          {chat.messages.map(message => (
            <Message
              key={message.id}
              chat={chat}
              transport={transport}
              message={message}
              details={details[message.id]}
            />
          ))}
        </fieldset>
        {isBusy && <div className="thinking" />}
        {isIncomplete && <div role="alert">The answer is incomplete.</div>}
        {chat.error && <div role="alert">{chat.error.message}</div>}
        {queued.map(message => (
          <QueuedMessage
            key={message.id}
            message={message}
            onRemove={() => transport.unqueue(message.id)}
          />
        ))}
      </Scroller>
      <Composer onSend={send} onStop={isBusy ? () => chat.stop() : undefined} />
    </main>
  )
}
