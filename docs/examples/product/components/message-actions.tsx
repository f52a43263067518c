import type { UseChatHelpers } from "@ai-sdk/react"
import type { UIMessage } from "ai"
import type { MessageDetails } from "starcite/ai"
import { like } from "@/lib/actions.ts"
import { textOf } from "@/lib/text.ts"
import { CopyButton } from "./copy-button.tsx"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

type Props = {
  chat: UseChatHelpers<UIMessage>
  message: UIMessage
  status?: MessageDetails["status"]
  onEdit: () => void
}

export function MessageActions({ chat, message, status, onEdit }: Props) {
  const notify = useNotice()
  const regenerate = () => chat.regenerate({ messageId: message.id })
  const retry = <button onClick={regenerate}>Retry</button>
  const copy = textOf(message) && <CopyButton text={textOf(message)} />
  function discard() {
    chat.setMessages(shown => shown.filter(({ id }) => id !== message.id))
    chat.clearError()
  }

  if (status === "streaming") return null
  if (status === "sending") return <small>Sending</small>
  if (status === "unsent")
    return (
      <>
        <small>Not sent</small>
        {retry}
        {copy}
        <IconButton icon="close" label="Discard" onClick={discard} />
      </>
    )
  if (message.role === "user") {
    const isUnanswered =
      chat.messages.at(-1)?.id === message.id && ["ready", "error"].includes(chat.status)
    return (
      <>
        {copy}
        <IconButton icon="edit" label="Edit" onClick={onEdit} />
        {isUnanswered && retry}
      </>
    )
  }

  const { isLiked = false } = (message.metadata ?? {}) as { isLiked?: boolean }
  const toggleLike = () =>
    like(chat.id, message.id, !isLiked).catch(() => notify("The feedback was not stored."))
  return (
    <>
      {copy}
      <IconButton icon="repeat" label="Regenerate" onClick={regenerate} />
      <IconButton icon="heart" label="Like" aria-pressed={isLiked} onClick={toggleLike} />
      {status === "stopped" && <small>Stopped</small>}
    </>
  )
}
