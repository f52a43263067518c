import type { UseChatHelpers } from "@ai-sdk/react"
import { isFileUIPart, isToolUIPart, type UIMessage } from "ai"
import type { MessageDetails, StarciteChatTransport } from "starcite/ai"
import { textOf } from "@/lib/text.ts"
import { Attachment } from "./attachment.tsx"
import { useDraft } from "./drafts.ts"
import { Editor } from "./editor.tsx"
import { IconButton } from "./icon.tsx"
import { MessageActions } from "./message-actions.tsx"
import { Reasoning } from "./reasoning.tsx"
import { Sources } from "./sources.tsx"
import { Text } from "./text.tsx"
import { ToolCall } from "./tool-call.tsx"
import { Versions } from "./versions.tsx"

type Props = {
  chat: UseChatHelpers<UIMessage>
  transport: StarciteChatTransport
  message: UIMessage
  details?: MessageDetails
}

export function Message({ chat, transport, message, details }: Props) {
  const [edited, setEdited] = useDraft<string>(`${chat.id}/edit/${message.id}`)
  function edit(text: string) {
    const files = message.parts.filter(isFileUIPart)
    chat.sendMessage({ text, files, messageId: message.id })
    setEdited(undefined)
  }

  if (edited !== undefined) {
    return <Editor label="Question" text={edited} onChange={setEdited} onSave={edit} />
  }
  return (
    <article
      className={message.role}
      data-status={details?.status}
      aria-label={message.role === "user" ? "Your message" : "Answer"}
    >
      {message.parts.map((part, index) => {
        if (part.type === "text") return <Text key={index} role={message.role} text={part.text} />
        if (part.type === "reasoning") return <Reasoning key={index} part={part} />
        if (part.type === "file") return <Attachment key={index} part={part} />
        return isToolUIPart(part) && <ToolCall key={index} chat={chat} part={part} />
      })}
      <Sources message={message} />
      <footer>
        <Versions
          transport={transport}
          messageId={message.id}
          version={details?.version}
          onSwitch={chat.clearError}
        />
        <MessageActions
          chat={chat}
          message={message}
          status={details?.status}
          onEdit={() => setEdited(textOf(message))}
        />
      </footer>
    </article>
  )
}

export function QueuedMessage({ message, onRemove }: { message: UIMessage; onRemove: () => void }) {
  return (
    <article className="user" data-status="queued" aria-label="Your queued message">
      {message.parts.filter(isFileUIPart).map((part, index) => (
        <Attachment key={index} part={part} />
      ))}
      {textOf(message) && <Text role="user" text={textOf(message)} />}
      <footer>
        <small>Queued</small>
        <IconButton icon="close" label="Remove from the queue" onClick={onRemove} />
      </footer>
    </article>
  )
}
