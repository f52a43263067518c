import type { UseChatHelpers } from "@ai-sdk/react"
import { isToolUIPart, type UIMessage } from "ai"
import { useState } from "react"
import type { MessageDetails, StarciteChatTransport } from "starcite/ai"
import { textOf } from "@/lib/text.ts"
import { Attachment } from "./attachment.tsx"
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
  const [isEditing, setEditing] = useState(false)
  function edit(text: string) {
    const files = message.parts.filter(part => part.type === "file")
    chat.sendMessage({ text, files, messageId: message.id })
  }

  if (isEditing) {
    return (
      <Editor
        label="Question"
        text={textOf(message)}
        onSave={edit}
        onClose={() => setEditing(false)}
      />
    )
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
        <Versions transport={transport} messageId={message.id} version={details?.version} />
        <MessageActions
          chat={chat}
          message={message}
          status={details?.status}
          onEdit={() => setEditing(true)}
        />
      </footer>
    </article>
  )
}

export function QueuedMessage({ message, onRemove }: { message: UIMessage; onRemove: () => void }) {
  return (
    <article className="user" data-status="queued" aria-label="Your queued message">
      <Text role="user" text={textOf(message)} />
      <footer>
        <small>Queued</small>
        <IconButton icon="close" label="Remove from the queue" onClick={onRemove} />
      </footer>
    </article>
  )
}
