import type { UIMessage } from "ai"

export function textOf({ parts }: UIMessage) {
  return parts.flatMap(part => (part.type === "text" ? [part.text] : [])).join("\n\n")
}
