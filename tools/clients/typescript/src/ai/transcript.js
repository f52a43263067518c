/**
 * Reads the messages of a chat from its session.
 *
 * An `ai.message` event puts a message at a position, and removes all later messages. That one rule
 * covers questions, edits and regenerated answers, and it can be applied from the end backwards.
 * An answer is a run: a partial message, the chunks that extend it, and then the whole message.
 * A redacted message is left out.
 *
 * @import { UIMessageChunk } from "ai"
 * @import { Entry, MessageDetails, RunEnd, Status } from "./entries.js"
 * @import { Place } from "./history.js"
 * @import { Event, Session } from "../../starcite.js"
 */
import { addChunk, findChunks, readJoined } from "./chunks.js"
import {
  CHUNK_TYPE,
  MESSAGE_TYPE,
  METADATA_TYPE,
  REDACTION_TYPE,
  entryOf,
  noteEnd,
} from "./entries.js"
import { completeInterrupted, readBefore, readNewest } from "./history.js"
import { awaitsOutput, settled } from "./messages.js"
import { MetadataUpdates } from "./metadata.js"
import { isRunEvent } from "../../starcite.js"

/** The events that change the chat, also when no answer is in progress. */
const CHANGE_TYPES = [MESSAGE_TYPE, METADATA_TYPE, REDACTION_TYPE]
const TYPES = [...CHANGE_TYPES, CHUNK_TYPE, "run.started", "run.ended"]
/** The page size of the search for a message. */
const SEARCH_MESSAGES = 200

/**
 * @typedef {object} ChatSummary
 * @property {boolean} hasOlder whether the chat has messages before the loaded ones
 * @property {Record<string, MessageDetails | undefined>} details by the id of their message
 * @property {Status} [lastStatus] of the newest message, even an answer that has no part to show
 * @property {string} [askedBy] the user whose pages run the tools of the newest answer
 */
/**
 * @typedef {object} Answer
 * @property {Entry} start the partial message
 * @property {UIMessageChunk[]} chunks
 * @property {Entry} [result] the whole message, if the route has stored it
 * @property {RunEnd} [end] how the run ended
 */

/** @param {number} last the option that limits the messages to read */
export function checkLast(last) {
  if (last === Infinity || (Number.isInteger(last) && 0 < last)) return
  throw new RangeError(`\`last\` must be a positive integer, not ${last}`)
}

/** The newest messages of one chat. */
export class Transcript {
  /** @type {Entry[]} */ entries = []
  /** The newest answer, if this transcript has seen it in progress. @type {Answer | undefined} */
  answer
  /** The seq up to which events have been applied. */
  cursor = 0
  /** The ids of the messages that the newest redaction has removed. @type {Set<string>} */
  redactedIds = new Set()
  updates = new MetadataUpdates()
  /**
   * The newest end of a run, with its error if it stored no answer.
   * @type {RunEnd & { seq: number, errorText?: string } | undefined}
   */
  lastEnd
  /** @type {string | undefined} */ #errorText
  /** @type {string | undefined} */ #createdAt
  /** Whether the session has no events before the first entry, whatever its position. */
  #isAtStart = false
  /** Counts the redactions that it has applied. */
  #redactions = 0
  /** The newest start of a run, and a seq before which all runs have ended. */
  #runs = { startSeq: 0, endSeq: 0 }
  #session

  /** @param {Session} session */
  constructor(session) {
    this.#session = session
  }

  /** The `created_at` of the session that it has loaded. */
  get createdAt() {
    return this.#createdAt
  }

  get activeAnswer() {
    return this.answer?.end ? undefined : this.answer
  }

  /** The seq that began the active run. It is unknown after a load, until `findRun`. */
  get activeRunSeq() {
    const { startSeq, endSeq } = this.#runs
    return endSeq < startSeq ? startSeq : undefined
  }

  /** The seq of the newest message, or 0. */
  get newestSeq() {
    return this.entries.at(-1)?.seq ?? 0
  }

  get hasOlder() {
    return 0 < this.entries[0]?.position && !this.#isAtStart
  }

  /** The messages to show. An answer that ended before its first part is left out. */
  get messages() {
    const [last, active] = [this.entries.at(-1), this.activeAnswer?.start]
    return this.entries
      .filter(entry => entry === active || 0 < entry.message.parts.length)
      .map(entry => this.updates.applyTo(entry === last ? entry.message : settled(entry.message)))
  }

  /** The actor of the newest answer's question, if that is a user. */
  get askedBy() {
    const [previous, answer] = [this.entries.at(-2), this.entries.at(-1)]
    if (answer?.message.role !== "assistant") return undefined
    // The question may have been removed.
    const isQuestion =
      previous?.position === answer.position - 1 && previous.message.role === "user"
    // A backend names the user for whom it writes.
    const isDirect = isQuestion && !previous.actor?.startsWith("service:")
    const actor = isDirect ? previous.actor : answer.details.author
    return String(actor).startsWith("user:") ? actor : undefined
  }

  /** @returns {ChatSummary} */
  get summary() {
    const { entries, hasOlder, askedBy } = this
    const details = Object.fromEntries(entries.map(entry => [entry.message.id, entry.details]))
    const newest = entries.at(-1)
    if (newest?.details.status === "done" && awaitsOutput(newest.message)) {
      details[newest.message.id] = { ...newest.details, status: "waiting" }
    }
    return { hasOlder, details, lastStatus: newest && details[newest.message.id].status, askedBy }
  }

  /**
   * Reads the newest messages of a session.
   * @param {Session} session @param {number} count @param {AbortSignal} [signal]
   */
  static async load(session, count, signal) {
    const transcript = new Transcript(session)
    const page = await readNewest(session, count, signal)
    transcript.#createdAt = page.created_at
    transcript.updates.addNewest(page)
    const options = { createdAt: page.created_at, signal }
    const known = page.events.filter(({ type }) => type === MESSAGE_TYPE).reverse()
    if (known.length === 0 && page.previous_cursor !== null) {
      const wanted = { ...options, before: page.previous_cursor, limit: 1, types: [MESSAGE_TYPE] }
      known.push(...(await session.events(wanted)).events)
    }
    const newest = known.shift()
    if (newest) await transcript.#apply(newest)
    if (transcript.activeAnswer) {
      transcript.cursor = await findChunks(session, transcript.cursor, options)
    }
    if (transcript.activeAnswer || transcript.entries[0]?.statusRun) {
      await transcript.catchUp(signal)
    }
    if (transcript.activeAnswer) {
      // A run that a fork cuts through has no event that ends it.
      const { forked_from } = await session.get({ signal })
      const isCut = (transcript.activeAnswer?.start.seq ?? Infinity) <= (forked_from?.seq ?? 0)
      if (isCut) await transcript.#endAnswer({ status: "stopped" })
    }
    // `last_seq` also counts events that arrived during the server's scan.
    transcript.cursor = Math.max(transcript.cursor, page.next_cursor ?? page.last_seq)
    // The updates of a whole chat need not wait for its messages.
    const all = count === Infinity && transcript.updates.load(session, [{ firstSeq: 0 }], options)
    // A redaction may have removed messages of the page.
    const older = transcript.#redactions === 0 ? known : []
    await Promise.all([
      transcript.#loadOlder(count - transcript.entries.length, signal, older),
      all,
    ])
    await transcript.updates.load(session, transcript.entries, options)
    return transcript
  }

  /** Asks the server for the active run. @param {AbortSignal} [signal] */
  async findRun(signal) {
    const { run, last_seq } = await this.#session.get({ signal })
    if (run) this.#noteRun("startSeq", run.seq)
    else this.#noteRun("endSeq", last_seq)
  }

  /** The record can be ahead of the events. @param {"startSeq" | "endSeq"} name @param {number} seq */
  #noteRun(name, seq) {
    this.#runs[name] = Math.max(this.#runs[name], seq)
  }

  /** Reads up to `count` more messages. @param {number} count @param {AbortSignal} [signal] */
  loadOlder(count, signal) {
    return this.#loadOlder(count, signal)
  }

  /** @param {number} count @param {AbortSignal} [signal] @param {Event[]} [known] see `readBefore` */
  async #loadOlder(count, signal, known) {
    if (!this.hasOlder) return
    const first = this.entries[0]
    const redactions = this.#redactions
    const older = await this.#readBefore(first, count, signal, known)
    // An edit or another call may have replaced the start of the transcript in the meantime.
    if (this.entries[0]?.position !== first.position || this.#redactions !== redactions) return
    this.#isAtStart = older.length < count
    this.entries = [...older, ...this.entries]
  }

  /**
   * Reads older messages until one has the id.
   * @param {unknown} id @param {AbortSignal} [signal]
   */
  async search(id, signal) {
    for (; ; await this.loadOlder(SEARCH_MESSAGES, signal)) {
      const entry = this.entries.find(({ message }) => message.id === id)
      if (entry || !this.hasOlder) return entry
    }
  }

  /** @param {Place} first @param {number} count @param {AbortSignal} [signal] @param {Event[]} [known] */
  async #readBefore(first, count, signal, known, updates = this.updates) {
    const options = { createdAt: this.#createdAt, signal }
    const older = await readBefore(this.#session, first, count, options, known)
    await updates.load(this.#session, [...older, ...this.entries], options)
    return older
  }

  /** Reads the loaded messages again after a redaction. An answer in progress continues. */
  async #reload() {
    this.#redactions++
    const kept = this.activeAnswer ? this.entries.slice(-1) : []
    const count = Math.max(1, this.entries.length - kept.length)
    const [first, updates] = [
      kept[0] ?? { position: Infinity, seq: this.cursor },
      new MetadataUpdates(),
    ]
    const older = await this.#readBefore(first, count, undefined, [], updates)
    this.updates = updates
    this.#isAtStart = older.length < count
    this.redactedIds = new Set(this.entries.map(({ message }) => message.id))
    this.entries = [...older, ...kept]
    for (const { message } of this.entries) this.redactedIds.delete(message.id)
  }

  /** Applies the events that the session has now. @param {AbortSignal} [signal] */
  async catchUp(signal) {
    const options = { types: TYPES, createdAt: this.#createdAt, signal }
    for await (const event of readJoined(this.#session, this.cursor, options)) {
      await this.#apply(event)
    }
  }

  /**
   * Applies new events. Yields the type of each, or nothing if it leaves the messages unchanged.
   * @param {AbortSignal} signal
   */
  async *follow(signal) {
    const options = {
      types: TYPES,
      join: "delta",
      cursor: this.cursor,
      createdAt: this.#createdAt,
      signal,
    }
    for await (const event of this.#session.follow(options)) {
      const isChange = CHANGE_TYPES.includes(event.type) || this.activeAnswer !== undefined
      await this.#apply(event)
      yield isChange ? event.type : undefined
    }
  }

  /** @param {Event<any>} event */
  async #apply(event) {
    if (event.seq <= this.cursor) return
    this.cursor = event.seq
    if (event.type === CHUNK_TYPE && this.activeAnswer) {
      addChunk(this.activeAnswer.chunks, event.payload)
    } else if (event.type === CHUNK_TYPE) this.#errorText = event.payload.errorText
    else if (event.type === METADATA_TYPE) this.updates.add(event)
    else if (event.type === MESSAGE_TYPE) await this.#put(entryOf(this.#session, event))
    else if (event.type === REDACTION_TYPE) await this.#reload()
    else if (isRunEvent(event) && event.type === "run.started") this.#noteRun("startSeq", event.seq)
    else if (isRunEvent(event)) {
      await this.#endAnswer(event.payload)
      this.#noteRun("endSeq", event.seq)
      this.lastEnd = { ...event.payload, seq: event.seq, errorText: this.#errorText }
      this.#errorText = undefined
    }
  }

  /** @param {Entry} entry */
  async #put(entry) {
    const answer = this.activeAnswer
    if (answer?.start.position === entry.position && !entry.isPartial) answer.result = entry
    else await this.#endAnswer({ status: "stopped" })
    while (entry.position <= (this.entries.at(-1)?.position ?? -1)) this.entries.pop()
    this.entries.push(entry)
    if (entry.isPartial) this.answer = { start: entry, chunks: [] }
  }

  /** @param {RunEnd} end */
  async #endAnswer(end) {
    const [answer, newest] = [this.activeAnswer, this.entries.at(-1)]
    if (newest) noteEnd(newest, end)
    if (!answer) return
    const { start, chunks, result } = answer
    if (!result) await completeInterrupted(start, chunks)
    answer.end = end
  }
}
