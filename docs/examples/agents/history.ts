// Reads each event of a session once, and derives an agent's next step from those that it trusts.
import type { ResponseInputItem } from "openai/resources/responses/responses"
import { isRunEvent, type Event, type Session, type SessionRecord } from "starcite"
import { members } from "./team.ts"

const types = ["message", "approval", "step", "task", "tool.result", "run.*", "events.redacted"]

/** A tool call without a result. Its seq identifies it, because a model can reuse a `call_id`. */
export type Call = { seq: number; id: string; name: string; arguments: string; isApproved?: boolean; task?: string }

export class History {
  readonly session: Session
  readonly agent: string
  readonly #senders: string[]
  readonly #record: SessionRecord
  #events: Event[] = []
  #cursor = 0
  /** The redactions up to this seq had happened before the first event was read. */
  #redactedUntil: number

  /** `senders` are the actors whose messages the agent answers. */
  constructor(session: Session, record: SessionRecord, agent: string, senders: string[]) {
    this.session = session
    this.agent = agent
    this.#senders = senders
    this.#record = record
    this.#redactedUntil = record.last_seq
  }

  /** Reads the new events, and returns what is left to do. */
  async next() {
    for (let hasMore = true; hasMore; ) {
      const page = await this.session.events({ cursor: this.#cursor, createdAt: this.#record.created_at, types })
      if (page.events.some(({ type, seq }) => type === "events.redacted" && seq > this.#redactedUntil)) {
        // The model must not see the erased text again.
        this.#events = []
        this.#cursor = 0
        this.#redactedUntil = page.last_seq
        continue
      }
      this.#events.push(...page.events.filter(event => this.#trusts(event)))
      this.#cursor = page.next_cursor ?? page.last_seq
      hasMore = page.next_cursor !== null
    }
    return plan(this.#events)
  }

  /** Every writer can append every type, but the server sets `actor`. */
  #trusts(event: Event) {
    const { type, actor = "", seq } = event
    const isInherited = seq <= (this.#record.forked_from?.seq ?? 0)
    if (type === "message") return this.#senders.includes(actor)
    if (type === "approval") return members.includes(actor) && !isInherited
    if (type === "task" && isInherited) return false
    return type.startsWith("run.") ? isRunEvent(event) : actor === `agent:${this.agent}`
  }
}

function plan(events: Event[]) {
  const items: ResponseInputItem[] = []
  const open = new Map<unknown, Call>()
  let unseen: Event[] = []
  let [isHalted, hasResults, answer] = [true, false, ""]

  function finish(call: Call, output: string) {
    items.push({ type: "function_call_output", call_id: call.id, output })
    open.delete(call.seq)
    hasResults = true
  }

  for (const event of events) {
    const { type, seq, payload, refs } = event
    const call = open.get(payload.call)
    if (type === "message") {
      unseen.push(event)
      isHalted = false
    } else if (type === "step") {
      const item = payload as unknown as ResponseInputItem
      const seen = Number(refs?.seen)
      items.push(...unseen.filter(message => message.seq <= seen).map(toItem), item)
      unseen = unseen.filter(message => message.seq > seen)
      hasResults = false
      if (item.type === "function_call") {
        open.set(seq, { seq, id: item.call_id, name: item.name, arguments: item.arguments })
      } else if (item.type === "message" && Array.isArray(item.content)) {
        answer = item.content.map(part => ("text" in part ? part.text : "")).join("")
      }
    } else if (type === "run.stop_requested" || (type === "run.ended" && payload.status === "failed")) {
      for (const call of open.values()) finish(call, "The call was interrupted, and may have taken effect.")
      isHalted = true
    } else if (call && type === "approval") {
      call.isApproved ??= payload.isApproved === true
    } else if (call && type === "task") {
      call.task = String(payload.session)
    } else if (call && type === "tool.result") {
      finish(call, String(payload.text))
    }
  }

  const calls = [...open.values()].filter(call => call.name !== "deploy" || call.isApproved !== undefined)
  const needsModel = open.size === 0 && (hasResults || unseen.length > 0)
  return {
    /** The calls that wait for no approval. */
    calls,
    /** The model's input, and the seq of the last event that it covers. */
    input: [...items, ...unseen.map(toItem)],
    seen: events.at(-1)?.seq ?? 0,
    answer,
    /** After a stop or a failure, and at first, the agent waits for a message. */
    isHalted,
    hasWork: !isHalted && (calls.length > 0 || needsModel),
  }
}

function toItem({ actor, payload }: Event) {
  return { role: "user" as const, content: `${actor}: ${JSON.stringify(payload.text)}` }
}
