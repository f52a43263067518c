// A worker that calls tools, waits for approvals, and continues the work of a crashed worker.
import OpenAI from "openai"
import { Starcite, type Run, type Session } from "starcite"
import { look } from "./look.ts"

const openai = new OpenAI()
const starcite = new Starcite("http://127.0.0.1:4000")
const parameters = { type: "object", properties: { city: { type: "string" } } }
const tools = ["weather", "book"].map(name => ({ type: "function" as const, name, parameters, strict: false }))

async function use(name: string, city: string, id: string, isApproved: () => Promise<boolean>) {
  if (name === "weather") return `It rains in ${city}.`
  return (await isApproved()) ? `Booked a hotel in ${city} as ${id}.` : "The user does not want this."
}

async function work(chat: Session) {
  const { metadata } = await chat.get()
  if (metadata.agent !== "travel" || (await look(chat)).isWaiting) return
  await chat.run(run => write(chat, run), { worker: `agent-${process.pid}`, ttlSeconds: 10 })
}

async function write(chat: Session, run: Run) {
  for (let next; !run.isStopped && !(next = await look(chat)).isWaiting; ) {
    const { items, seen, messages, call } = next
    if (call) {
      const { city } = JSON.parse(call.arguments)
      const output = await use(call.name, city, call.call_id, () => approval(chat, call.call_id, run.signal))
      await run.append("step", { items: [{ type: "function_call_output", call_id: call.call_id, output }], seen })
    } else {
      const heard = messages.map(({ payload }) => ({ role: "user" as const, content: String(payload.text) }))
      const request = { model: "gpt-6-luna", tools, input: [...items, ...heard] }
      const { output } = await openai.responses.create(request, { signal: run.signal })
      await run.append("step", { items: [...heard, ...output], seen: messages.at(-1)?.seq ?? seen })
    }
  }
}

async function approval(chat: Session, call: string, signal: AbortSignal) {
  console.log(`Waiting for the approval of ${call}`)
  for await (const { payload } of chat.follow({ types: ["approval"], signal })) {
    if (payload.call === call) return payload.isApproved === true
  }
  return false
}

for await (const { kind, session_id } of starcite.changes()) {
  const chats = kind === "session.activity" ? [session_id!] : []
  // Notifications have no replay, so check every chat after each connection.
  if (kind === "open") for await (const { id } of starcite.list({ metadata: { agent: "travel" } })) chats.push(id)
  for (const id of chats) work(starcite.session(id)).catch(error => error.code === "run_active" || console.error(error))
}
