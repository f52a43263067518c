import type { UIMessage } from "ai"
import type { Session } from "starcite"

export async function ensureTitle(session: Session, messages: UIMessage[]) {
  if (messages.length > 1 || (await session.get()).title) return
  const question = messages[0].parts.find(part => part.type === "text")?.text.trim()
  if (question) await session.update({ title: Array.from(question).slice(0, 60).join("") })
}
