// An agent's loop, its tools and its sub-agents.
import OpenAI from "openai"
import type { Run, Session } from "starcite"
import { History, type Call } from "./history.ts"
import { asAgent, backend, team } from "./team.ts"

/** The server compresses only events of up to 256 KiB. */
const PART_BYTES = 200 * 1024
const RESULT_LENGTH = 1000

const openai = new OpenAI()
const model = "gpt-6-luna"
const toolsOf: Record<string, string[]> = { coder: ["test", "deploy", "review", "research"], researcher: ["test"] }
const parameters = { type: "object", properties: { subject: { type: "string" } }, required: ["subject"] }

/** Takes the session's run, and performs steps until none is left. A sub-agent gets its `parent`. */
export async function work(history: History, parent?: AbortSignal) {
  const tools = toolsOf[history.agent].map(name => ({ type: "function" as const, name, parameters, strict: false }))
  const options = { worker: `${history.agent}-${process.pid}`, ttlSeconds: 10, takeover: parent !== undefined }
  await asAgent(history.agent, history.session).run(async run => {
    const signal = AbortSignal.any(parent ? [run.signal, parent] : [run.signal])
    for (let next; (next = await history.next()).hasWork; ) {
      signal.throwIfAborted()
      if (next.calls.length > 0) {
        // The run must not end while a call still writes.
        const outcomes = await Promise.allSettled(next.calls.map(call => perform(history, run, call, signal)))
        for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason
      } else {
        const { output } = await openai.responses.create({ model, tools, input: next.input }, { signal })
        const refs = { seen: next.seen }
        await run.appendBatch(output.map(payload => ({ type: "step", payload, refs })))
      }
    }
  }, options)
}

async function perform(history: History, run: Run, call: Call, signal: AbortSignal) {
  const output = await use(history, run, call, signal).catch(error => `The tool failed: ${error.message}`)
  signal.throwIfAborted()
  const parts = []
  for (const text of output.length > RESULT_LENGTH ? split(output) : []) {
    parts.push((await run.append("tool.output", { call: call.seq, text })).seq)
  }
  await run.append("tool.result", { call: call.seq, text: output.slice(-RESULT_LENGTH).toWellFormed(), parts })
}

function* split(output: string) {
  const [bytes, decoder] = [Buffer.from(output), new TextDecoder()]
  for (let start = 0; start < bytes.length; start += PART_BYTES) {
    yield decoder.decode(bytes.subarray(start, start + PART_BYTES), { stream: true })
  }
}

async function use(history: History, run: Run, call: Call, signal: AbortSignal) {
  if (!toolsOf[history.agent].includes(call.name)) throw new Error(`There is no tool ${call.name}`)
  const { subject } = JSON.parse(call.arguments)
  if (call.name === "review") return review(run, call, subject, signal)
  if (call.name === "research") return research(history.session, run, call, subject, signal)
  // Replace these two with your own tools.
  if (call.name === "deploy") return call.isApproved ? `Deployed ${subject}.` : "A member refused this."
  return Array.from({ length: 5000 }, (_, n) => `ok ${n} - ${subject}\n`).join("")
}

/** A sub-agent that writes into its parent's run. */
async function review(run: Run, call: Call, subject: string, signal: AbortSignal) {
  const stream = await openai.responses.create({ model, input: `Review ${subject}`, stream: true }, { signal })
  async function* words() {
    for await (const part of stream) {
      if (part.type === "response.output_text.delta") yield part.delta
      if (part.type === "response.failed") throw new Error(part.response.error?.message)
    }
  }
  return run.pipe(words(), { type: `task.${call.seq}.token` })
}

/** A sub-agent with a session of its own. After a crash, it continues there. */
async function research(chat: Session, run: Run, call: Call, subject: string, signal: AbortSignal) {
  const id = call.task ?? `ses_${crypto.randomUUID()}`
  if (!call.task) await run.append("task", { call: call.seq, session: id })
  const task = await backend.open(id, { owner: team, metadata: { parent: chat.id } })
  const history = new History(task, await task.archive(), "researcher", ["agent:coder"])
  if ((await history.next()).isHalted) await asAgent("coder", task).append("message", { text: subject })
  await work(history, signal)
  const { isHalted, answer } = await history.next()
  return isHalted ? "A member stopped the research." : answer
}
