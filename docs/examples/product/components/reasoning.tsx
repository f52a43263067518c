import type { ReasoningUIPart } from "ai"
import { Text } from "./text.tsx"

export function Reasoning({ part }: { part: ReasoningUIPart }) {
  // Some providers send only a signature.
  if (!part.text) return null
  return (
    <details className="reasoning">
      <summary>{part.state === "streaming" ? "Thinking" : "Reasoning"}</summary>
      <Text role="assistant" text={part.text} />
    </details>
  )
}
