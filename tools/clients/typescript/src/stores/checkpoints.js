/**
 * The events that hold the checkpoints of one LangGraph namespace, and a reader that begins at
 * their end. The package does not export this file.
 *
 * LangGraph orders checkpoints by id, and the log can have another order: a task's writes can
 * arrive before their checkpoint, and two processes can write at once. Each checkpoint event
 * therefore tells readers where to stop. Its `newest` is the greatest id of a checkpoint so far,
 * and all events with that id or a greater one come after its `floor`.
 *
 * @import { Dumped } from "./checkpoint-values.js"
 * @import { NewEvent } from "./parts.js"
 * @import { Session } from "../../starcite.js"
 * @typedef {{ seq: number, payload: any }} Event
 * @typedef {{ task_id: string, task_path: string, index: number, channel: string, value: Dumped }} Write
 */
import { compareWritesSortKeys } from "@langchain/langgraph-checkpoint"
import { REFERENCE, assemble, batches, isTooLarge, split } from "./parts.js"
import { StarciteError } from "../../starcite.js"
import { ignoreGone } from "./sessions.js"

/** The changed values of a checkpoint directly precede it, in an event that readers skip until they need it. */
export const [VALUES, CHECKPOINT, WRITES] = [
  "langgraph.values",
  "langgraph.checkpoint",
  "langgraph.writes",
]
const PART = "langgraph.part"
/** The members that readers need without the parts of an event. @type {Record<string, string[]>} */
const KEPT = {
  [VALUES]: [],
  [CHECKPOINT]: ["id", "parent_id", "versions", "newest", "floor", "changed", "unchanged"],
  [WRITES]: ["id"],
}
/** The first page is usually enough for the newest checkpoint and its writes. Each further page is four times as long. */
const [FIRST_PAGE_EVENTS, PAGE_EVENTS_MAX] = [4, 1000]

/** Events that the server stores together, and the parts of those that exceed a request. */
export class Append {
  #events
  /** @type {NewEvent[]} */ #parts = []

  /** @param {NewEvent[]} events */
  constructor(events) {
    this.#events = [...events]
    for (const [place, event] of events.entries()) {
      if (!isTooLarge(this.#events)) break
      const [parts, referring] = split(event, PART, KEPT[event.type])
      this.#parts.push(...parts)
      this.#events[place] = referring
    }
  }

  /** Returns false if the session was replaced since it had `afterSeq`, or between two requests. @param {Session} session */
  async send(session, afterSeq = 0) {
    const createdAt = this.#parts.length === 0 ? undefined : (await session.get()).created_at
    const seqs = []
    for (const batch of [...batches(this.#parts), this.#events]) {
      // The writes of parallel tasks can share a request, but batches cannot.
      const [{ seq }] =
        batch.length === 1
          ? [await session.append(batch[0].type, batch[0].payload)]
          : await session.appendBatch(batch)
      seqs.push(seq)
    }
    return afterSeq < seqs[0] && (!createdAt || createdAt === (await session.get()).created_at)
  }
}

/** Reads one incarnation of a session backwards, only as far as its caller needs. */
export class CheckpointReader {
  lastSeq = 0
  #session
  #pageEvents = FIRST_PAGE_EVENTS
  /** @type {string | undefined} */ #createdAt
  /** The events from this seq on were read. @type {number | undefined} */
  #before
  /** All events with this id or a greater one were read. It is empty at the start of the session. @type {string | undefined} */
  #completeFrom
  /** The checkpoints whose floor the reader has not reached. @type {{ floor: number, newest: string }[]} */
  #floors = []
  /** @type {Map<string, Event>} */ #checkpoints = new Map()
  /** The newest is first. @type {Map<string, Event[]>} */ #writes = new Map()
  /** @type {Map<string, number>} */ #firstSeqs = new Map()
  /** @type {Map<number, Record<string, Dumped>>} */ #values = new Map()

  /** @param {Session} session */
  constructor(session) {
    this.#session = session
  }

  /** The checkpoints, from the greatest id to the least. @returns {AsyncGenerator<Event, void, void>} */
  async *newestFirst() {
    for (const yielded = new Set(); ;) {
      const completeFrom = this.#completeFrom
      const ready = [...this.#checkpoints].filter(
        ([id]) => this.#isComplete(id) && !yielded.has(id),
      )
      for (const [id, checkpoint] of ready.sort(([one], [other]) => (one < other ? 1 : -1))) {
        yielded.add(id)
        yield checkpoint
      }
      if (completeFrom === "") return
      // The caller may have read further meanwhile.
      if (completeFrom === this.#completeFrom) await this.#readPage()
    }
  }

  /** The checkpoint with this id, or else the newest. @param {string} [id] @returns {Promise<Event | undefined>} */
  async find(id) {
    if (!id) return (await this.newestFirst().next()).value ?? undefined
    while (!this.#isComplete(id)) await this.#readPage()
    return this.#checkpoints.get(id)
  }

  /** `newest` and `floor` for a new checkpoint with this id. @param {string} id */
  async bounds(id) {
    /** @type {string} */ const stored = (await this.find())?.payload.id ?? id
    const newest = id < stored ? stored : id
    let floor = this.lastSeq
    for (const [other, seq] of this.#firstSeqs) {
      if (newest <= other) floor = Math.min(floor, seq - 1)
    }
    return { newest, floor }
  }

  /** The pending writes of a checkpoint, in the order in which LangGraph applies them. @param {string} id */
  async writes(id) {
    await this.find(id)
    /** @type {Map<string, Write>} */ const kept = new Map()
    // After a deletion between its requests, a writer sends the same parts again. Only its last event is whole.
    const events = new Map(
      this.#writes
        .get(id)
        ?.toReversed()
        .map(event => [event.payload[REFERENCE]?.id ?? event.seq, event]),
    )
    for (const event of events.values()) {
      const { task_id, task_path, writes } = await this.payload(event)
      for (const write of writes) {
        const key = `${write.index} ${task_id}`
        // The first result of a task counts, but its last error or interrupt.
        if (write.index < 0 || !kept.has(key)) kept.set(key, { ...write, task_id, task_path })
      }
    }
    const order = (/** @type {Write} */ write) =>
      /** @type {const} */ ([write.task_path, write.task_id, write.index])
    return [...kept.values()].sort((one, other) => compareWritesSortKeys(order(one), order(other)))
  }

  /**
   * The serialized values of a checkpoint's channels, or of some.
   * @param {Event} checkpoint @param {Set<string>} [channels] @returns {Promise<[string, Dumped][]>}
   */
  async values(checkpoint, channels) {
    const seqs = valueSeqs(checkpoint).filter(([name]) => channels?.has(name) ?? true)
    // The next checkpoint of a list shares most of these events.
    const read = async (/** @type {number} */ seq) =>
      /** @type {const} */ ([seq, this.#values.get(seq) ?? (await this.#readValues(seq))])
    this.#values = new Map(await Promise.all([...new Set(seqs.map(([, seq]) => seq))].map(read)))
    return seqs.map(([name, seq]) => [
      name,
      /** @type {Record<string, Dumped>} */ (this.#values.get(seq))[name],
    ])
  }

  /** The whole payload, also of an event that has parts. @param {Event} event */
  payload(event) {
    return assemble(this.#session, this.#createdAt, event, PART)
  }

  /** @param {number} seq @returns {Promise<Record<string, any>>} */
  async #readValues(seq) {
    const { events } = await this.#session.events({
      cursor: seq - 1,
      limit: 1,
      createdAt: this.#createdAt,
    })
    if (events[0]?.type === VALUES) return this.payload(events[0])
    const message = `A checkpoint needs the values in event ${seq}, which is not of type ${VALUES}`
    throw new StarciteError(
      "values_missing",
      message,
      `GET /v1/sessions/${encodeURIComponent(this.#session.id)}/events`,
    )
  }

  /** @param {string} id */
  #isComplete(id) {
    return this.#completeFrom !== undefined && this.#completeFrom <= id
  }

  async #readPage() {
    const [types, limit] = [[CHECKPOINT, WRITES], this.#pageEvents]
    this.#pageEvents = Math.min(4 * limit, PAGE_EVENTS_MAX)
    /** @type {import("../../starcite.js").Page<any> | undefined} */
    const page = await (this.#before === undefined
      ? this.#session.events({ last: limit, types }).catch(ignoreGone)
      : this.#session.events({ before: this.#before, limit, types, createdAt: this.#createdAt }))
    // `last_seq` also counts events that arrived during the server's scan.
    if (page && this.#before === undefined) {
      ;[this.#createdAt, this.lastSeq] = [page.created_at, page.next_cursor ?? page.last_seq]
    }
    for (const event of page?.events.reverse() ?? []) {
      const { id } = event.payload
      this.#firstSeqs.set(id, event.seq)
      if (event.type === CHECKPOINT) {
        if (!this.#checkpoints.has(id)) this.#checkpoints.set(id, event)
        this.#floors.push(event.payload)
      } else if (!this.#writes.get(id)?.push(event)) this.#writes.set(id, [event])
    }
    const before = (this.#before = page?.previous_cursor ?? 0)
    if (before === 0) this.#completeFrom = ""
    for (const { floor, newest } of this.#floors) {
      if (before <= floor + 1 && !this.#isComplete(newest)) this.#completeFrom = newest
    }
    this.#floors = this.#floors.filter(({ floor }) => floor + 1 < before)
  }
}

/**
 * For each channel that has a value, the seq of the event that holds it.
 * @param {Event} checkpoint @returns {[string, number][]}
 */
export function valueSeqs({ seq, payload: { changed, unchanged } }) {
  return [
    ...Object.entries(unchanged),
    ...changed.map((/** @type {string} */ name) => [name, seq - 1]),
  ]
}
