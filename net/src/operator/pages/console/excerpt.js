// The consecutive events of a session that one page shows.

import { request, withQuery } from "./api.js"
import { readChunk } from "./chunks.js"
import { firstSeq, foldTurns } from "./turns.js"

const RAW_EVENTS = 100
const PAGE_EVENTS = 1000
/** One answer has thousands of events, so a conversation takes several requests. */
const REQUESTS_MAX = 10
const TURNS_MAX = 40

/**
 * @param {Session} session @param {import("./api.js").Query} query
 * @param {{ signal: AbortSignal, exact?: boolean }} options
 * @returns {Promise<EventPage>}
 */
export function readEvents({ id, created_at }, query, options) {
  return request(withQuery(`events/${encodeURIComponent(id)}`, { ...query, created_at }), options)
}

export class Excerpt {
  /** @type {SessionEvent[]} */
  events = []
  hasEarlier = false
  #session
  #isRaw
  #signal

  /** @param {Session} session @param {boolean} isRaw @param {AbortSignal} signal */
  constructor(session, isRaw, signal) {
    this.#session = session
    this.#isRaw = isRaw
    this.#signal = signal
  }

  get first() {
    return this.events.length ? firstSeq(this.events[0]) : 1
  }

  get last() {
    return this.events.at(-1)?.seq ?? 0
  }

  /** Reads the events before a seq. @param {number} seq */
  async readBefore(seq) {
    /** @type {number | null} */
    let before = seq > 1 ? seq : null
    for (let requests = 0; before !== null && this.#wantsMore(requests); requests++) {
      const page = await this.#read({ before })
      this.events.unshift(...page.events)
      before = page.previous_cursor
    }
    // The first turn may lack its beginning. The earlier page shows all of it.
    const turns = this.#turns()
    const omitted = Math.max(turns.length - TURNS_MAX, before === null ? 0 : 1)
    const start = omitted > 0 && turns[omitted]
    if (start) this.events = this.events.filter(event => event.seq >= start.first)
    this.hasEarlier = omitted > 0
  }

  /** Reads the events from a seq on. @param {number} seq */
  async readFrom(seq) {
    /** @type {number | null} */
    let cursor = seq - 1
    for (let requests = 0; cursor !== null && this.#wantsMore(requests); requests++) {
      const page = await this.#read({ cursor })
      this.events.push(...page.events)
      cursor = page.next_cursor
    }
    this.hasEarlier = seq > 1
    const turns = this.#turns()
    const cut = turns[TURNS_MAX] ?? (cursor !== null && turns.slice(1).at(-1))
    if (cut) this.events = this.events.filter(event => event.seq < cut.first)
  }

  /** Adds the new events. Returns false if they are too many, so the caller must start over. */
  async follow() {
    const page = await this.#read({ cursor: this.last, limit: PAGE_EVENTS })
    this.events.push(...page.events)
    const eventsMax = this.#isRaw ? PAGE_EVENTS : 2 * REQUESTS_MAX * PAGE_EVENTS
    const fits = this.events.length <= eventsMax && this.#turns().length <= 5 * TURNS_MAX
    return fits && page.next_cursor === null
  }

  #turns() {
    return this.#isRaw ? [] : foldTurns(this.events)
  }

  /** @param {number} requests */
  #wantsMore(requests) {
    if (this.#isRaw) return requests === 0
    return requests < REQUESTS_MAX && this.#turns().length <= TURNS_MAX
  }

  /** @param {import("./api.js").Query} range */
  #read(range) {
    const options = { signal: this.#signal, exact: this.#isRaw }
    if (this.#isRaw) return readEvents(this.#session, { limit: RAW_EVENTS, ...range }, options)
    // Once the provider is known, the server joins its chunks, which saves most of the bytes.
    const sample = this.events.find(event => readChunk(event.payload)?.join)
    const join = sample && readChunk(sample.payload)?.join
    return readEvents(this.#session, { limit: PAGE_EVENTS, join, ...range }, options)
  }
}
