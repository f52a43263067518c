import type { UIMessage } from "ai"
import type { Session } from "starcite"

export async function ensureTitle(session: Session, [{ parts }, ...later]: UIMessage[]) {
  if (later.length > 0 || (await session.get()).title) return
  const text = parts.find(part => part.type === "text")?.text.trim()
  const title = text || parts.find(part => part.type === "file")?.filename
  if (title) await session.update({ title: Array.from(title).slice(0, 60).join("") })
}
