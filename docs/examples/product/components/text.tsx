import type { UIMessage } from "ai"
import { memo } from "react"
import Markdown from "react-markdown"
import remarkGfm from "remark-gfm"

/** Shows a question as it was typed, and an answer as Markdown. */
export const Text = memo(function Text({ role, text }: { role: UIMessage["role"]; text: string }) {
  if (role === "user") return <p className="text">{text}</p>
  // The URL of an image could carry the chat to any host, without a click.
  return (
    <div className="text">
      <Markdown remarkPlugins={[remarkGfm]} disallowedElements={["img"]}>
        {text}
      </Markdown>
    </div>
  )
})
