/**
 * Reads the messages of a chat from its session.
 *
 * An `ai.message` event puts a message at a position, and removes all later messages. That one rule
 * covers questions, edits and regenerated answers, and it can be applied from the end backwards.
 * An answer is a run: a partial message, the chunks that extend it, and then the whole message.
 * A redacted message is left out.
 *
 * @import { UIMessage, UIMessageChunk } from "ai"
 * @import { Event, Session } from "./starcite.js"
 */
import { settled, withChunks } from "./ai-messages.js"
import { StarciteError, isRunEvent } from "./starcite.js"

export const MESSAGE_TYPE = "ai.message"
export const CHUNK_TYPE = "ai.chunk"
export const REDACTION_TYPE = "events.redacted"
const SELECTION = { types: [MESSAGE_TYPE, CHUNK_TYPE, "run.ended", REDACTION_TYPE], join: "delta" }
const PAGE_EVENTS_MAX = 1000

/**
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this version of the message
 * @property {UIMessage} message
 * @property {boolean} isPartial whether chunks may follow the event
 */
/**
 * @typedef {object} Answer
 * @property {Entry} start the partial message
 * @property {UIMessageChunk[]} chunks
 * @property {Entry} [result] the whole message, if the route has stored it
 * @property {{ status: string, reason?: string }} [end] how the run ended
 */

/** The newest messages of one chat. */
export class Transcript {
  /** @type {Entry[]} */ entries = []
  /** The newest answer, if this transcript has seen it in progress. @type {Answer | undefined} */
  answer
  /** The seq up to which events have been applied. */
  cursor = 0
  /** The ids of the messages that the newest redaction has removed. @type {Set<string>} */
  redactedIds = new Set()
  /** @type {string | undefined} */ #createdAt
  /** Whether the session has no events before the first entry, whatever its position. */
  #isAtStart = false
  /** Counts the redactions that it has applied. */
  #redactions = 0
  #session

  /** @param {Session} session */
  constructor(session) {
    this.#session = session
  }

  get activeAnswer() {
    return this.answer?.end ? undefined : this.answer
  }

  get hasOlder() {
    return 0 < this.entries[0]?.position && !this.#isAtStart
  }

  /** The messages to show. An answer that ended before its first part is left out. */
  get messages() {
    const [last, active] = [this.entries.at(-1), this.activeAnswer?.start]
    return this.entries
      .filter(entry => entry === active || 0 < entry.message.parts.length)
      .map(entry => (entry === last ? entry.message : settled(entry.message)))
  }

  /**
   * Reads the newest messages of a session.
   * @param {Session} session @param {number} count @param {AbortSignal} [signal]
   */
  static async load(session, count, signal) {
    const transcript = new Transcript(session)
    const page = await session.events({ last: 1, types: [MESSAGE_TYPE], signal })
    transcript.#createdAt = page.created_at
    for (const event of page.events) await transcript.#apply(event)
    if (transcript.activeAnswer) {
      await transcript.catchUp(signal)
      // A run that a fork cuts through has no event that ends it.
      const { forked_from } = await session.get({ signal })
      const isCut = (transcript.activeAnswer?.start.seq ?? Infinity) <= (forked_from?.seq ?? 0)
      if (isCut) await transcript.#endAnswer({ status: "stopped" })
    }
    transcript.cursor = Math.max(transcript.cursor, page.last_seq)
    await transcript.loadOlder(count - transcript.entries.length, signal)
    return transcript
  }

  /** Reads up to `count` more messages. @param {number} count @param {AbortSignal} [signal] */
  async loadOlder(count, signal) {
    if (!this.hasOlder) return
    const first = this.entries[0]
    const redactions = this.#redactions
    const older = await this.#readBefore(first, count, signal)
    // An edit or another call may have replaced the start of the transcript in the meantime.
    if (this.entries[0]?.position !== first.position || this.#redactions !== redactions) return
    this.#isAtStart = older.length < count
    this.entries = [...older, ...this.entries]
  }

  /**
   * @param {{ position: number, seq: number }} first
   * @param {number} count @param {AbortSignal} [signal]
   */
  async #readBefore(first, count, signal) {
    /** @type {Entry[]} */ const older = []
    let position = first.position
    let before = /** @type {number | null} */ (first.seq)
    while (older.length < count && 0 < position && before !== null) {
      // A question takes one event, and an answer two.
      const limit = Math.min(2 * (count - older.length), PAGE_EVENTS_MAX)
      const options = { before, limit, types: [MESSAGE_TYPE], createdAt: this.#createdAt, signal }
      const page = await this.#session.events(options)
      for (const event of page.events.reverse()) {
        const entry = this.#entryOf(event)
        if (position <= entry.position || older.length === count) continue
        if (entry.isPartial) entry.message = await this.#readInterrupted(entry, signal)
        older.push(entry)
        position = entry.position
      }
      before = page.previous_cursor
    }
    return older.reverse()
  }

  /** Reads the loaded messages again after a redaction. An answer in progress continues. */
  async #reload() {
    this.#redactions++
    const kept = this.activeAnswer ? this.entries.slice(-1) : []
    const count = Math.max(1, this.entries.length - kept.length)
    const older = await this.#readBefore(kept[0] ?? { position: Infinity, seq: this.cursor }, count)
    this.#isAtStart = older.length < count
    this.redactedIds = new Set(this.entries.map(({ message }) => message.id))
    this.entries = [...older, ...kept]
    for (const { message } of this.entries) this.redactedIds.delete(message.id)
  }

  /** Applies the events that the session has now. @param {AbortSignal} [signal] */
  async catchUp(signal) {
    for await (const event of this.#eventsAfter(this.cursor, signal)) await this.#apply(event)
  }

  /** Applies new events, and yields the type of each change. @param {AbortSignal} signal */
  async *follow(signal) {
    const options = { ...SELECTION, cursor: this.cursor, createdAt: this.#createdAt, signal }
    for await (const event of this.#session.follow(options)) {
      const isChange =
        [MESSAGE_TYPE, REDACTION_TYPE].includes(event.type) || this.activeAnswer !== undefined
      await this.#apply(event)
      if (isChange) yield event.type
    }
  }

  /** @param {Event<any>} event */
  async #apply(event) {
    if (event.seq <= this.cursor) return
    this.cursor = event.seq
    if (event.type === CHUNK_TYPE) this.activeAnswer?.chunks.push(event.payload)
    else if (event.type === MESSAGE_TYPE) await this.#put(this.#entryOf(event))
    else if (event.type === REDACTION_TYPE) await this.#reload()
    else if (isRunEvent(event)) await this.#endAnswer(event.payload)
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

  /** @param {NonNullable<Answer["end"]>} end */
  async #endAnswer(end) {
    const answer = this.activeAnswer
    if (!answer) return
    const { start, chunks, result } = answer
    if (!result) start.message = settled(await withChunks(start.message, chunks))
    answer.end = end
  }

  /**
   * Rebuilds an answer whose route never stored the whole message.
   * @param {Entry} start @param {AbortSignal} [signal]
   */
  async #readInterrupted({ seq, message }, signal) {
    const chunks = []
    for await (const event of this.#eventsAfter(seq, signal)) {
      if (event.type === CHUNK_TYPE) chunks.push(event.payload)
      else if (event.type === MESSAGE_TYPE || isRunEvent(event)) break
    }
    return settled(await withChunks(message, chunks))
  }

  /**
   * @param {number | null} cursor @param {AbortSignal} [signal]
   * @returns {AsyncGenerator<Event<any>, void, void>}
   */
  async *#eventsAfter(cursor, signal) {
    while (cursor !== null) {
      const options = { ...SELECTION, cursor, createdAt: this.#createdAt, signal }
      const page = await this.#session.events(options)
      yield* page.events
      cursor = page.next_cursor
    }
  }

  /** @param {Event<any>} event @returns {Entry} */
  #entryOf({ seq, payload: { position, message, partial } }) {
    if (Number.isInteger(position) && 0 <= position && Array.isArray(message?.parts)) {
      return { position, seq, message, isPartial: partial === true }
    }
    const cause = `Event ${seq} (${MESSAGE_TYPE}) has no valid \`position\` and \`message\``
    throw new StarciteError("invalid_event", cause, `GET /v1/sessions/${this.#session.id}/events`)
  }
}
