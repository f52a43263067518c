// Derives the agent's next step from its session.
import type { ResponseInputItem } from "openai/resources/responses/responses"
import { isRunEvent, type Event, type Session } from "starcite"

/** `items` is input for the model. `seen` is the seq of the last message that it includes. */
type Step = { items: ResponseInputItem[]; seen: number }

export async function look(chat: Session) {
  const events: Event[] = []
  const { created_at: createdAt } = await chat.get()
  let cursor = 0
  while (true) {
    const page = await chat.events({ cursor, createdAt, types: ["message", "step", "run.ended"] })
    // Ignores `run.ended` events that clients appended.
    events.push(...page.events.filter(event => event.type !== "run.ended" || isRunEvent(event)))
    if (page.next_cursor === null) break
    cursor = page.next_cursor
  }
  const steps = events.filter(({ type }) => type === "step").map(({ payload }) => payload as Step)
  const items = steps.flatMap(step => step.items)
  const seen = steps.at(-1)?.seen ?? 0
  const messages = events.filter(({ type, seq }) => type === "message" && seen < seq)

  const returned = items.filter(item => item.type === "function_call_output").map(item => item.call_id)
  const calls = items.filter(item => item.type === "function_call").filter(item => !returned.includes(item.call_id))
  const hasNews = messages.length > 0 || items.at(-1)?.type === "function_call_output"
  // After a stop or a failure the agent waits for the next message.
  const last = events.at(-1)
  const isOver = last?.type === "run.ended" && ["stopped", "failed"].includes(String(last.payload.status))
  return { items, seen, messages, call: calls[0], isWaiting: isOver || (calls.length === 0 && !hasNews) }
}
