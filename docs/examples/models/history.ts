// Reads the last 50 messages in a format that OpenAI, Anthropic and the AI SDK accept.
import type { Session } from "starcite"

export async function history(chat: Session) {
  const { events } = await chat.events({ last: 50, types: ["message", "token"], join: "text" })
  const messages = events.map(({ type, payload }) => ({
    role: type === "message" ? ("user" as const) : ("assistant" as const),
    content: String(payload.text),
  }))
  // Providers require the first message to come from the user.
  return messages.slice(messages.findIndex(({ role }) => role === "user"))
}
