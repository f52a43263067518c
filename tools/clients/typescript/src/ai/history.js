/**
 * Reads a chat backwards, and records what lets readers skip replaced messages.
 *
 * A span is a series of `ai.message` events in which none replaces content. Each event has the length
 * of its span so far, and the last seq and the length of the spans that the chat shows before it.
 * Readers request those at once. Where an event has no span, they scan all earlier events.
 *
 * @import { UIMessageChunk } from "ai"
 * @import { Entry, Put, RunEnd, Spans } from "./entries.js"
 * @import { ShowOptions } from "../core/options.js"
 * @import { Event, Session } from "../../starcite.js"
 */
import { addChunk, findChunks, readJoined } from "./chunks.js"
import { CHUNK_TYPE, MESSAGE_TYPE, METADATA_TYPE, entryOf, noteEnd } from "./entries.js"
import { settled, withChunks } from "./messages.js"
import { findUnfinishedSteps } from "./prompt.js"
import { isRunEvent } from "../../starcite.js"

const PAGE_EVENTS_MAX = 1000
/** Bounds an event's size, and a reader's simultaneous requests. */
const EARLIER_SPANS_MAX = 8
/** A question takes one event, and an answer two. The rest is for updates and replaced copies. */
const OPENING_EVENTS_PER_MESSAGE = 1.7
/** The first page cannot skip replaced copies, which can be large. These bound that waste. */
const OPENING_BYTES = { perMessage: 2560, min: 128 * 1024, max: 1024 * 1024 }

/** @typedef {Pick<Entry, "position" | "seq"> & Spans} Place */

/**
 * The payloads of consecutive messages, with their spans.
 * @param {Entry[]} entries the newest messages of the chat @param {Put[]} puts @returns {Put[]}
 */
export function withSpans(entries, puts) {
  const previous = entries.findLast(({ position }) => position < puts[0].position)
  let { span = 0, earlierSpans } = previous ?? {}
  if (previous?.span && previous !== entries.at(-1)) {
    earlierSpans = [[previous.seq, span], ...(earlierSpans ?? [])].slice(0, EARLIER_SPANS_MAX)
    span = 0
  }
  return puts.map((put, index) => ({ ...put, span: span + index + 1, earlierSpans }))
}

/**
 * The span of a whole answer. A partial message with content has begun a span, and readers skip it.
 * @param {Put} start
 */
export const spanAfter = ({ message, span = 1 }) => (message.parts.length === 0 ? span + 1 : 1)

/**
 * The newest messages and updates. In an ordinary chat, this page has all that `count` messages need.
 * @param {Session} session @param {number} count @param {AbortSignal} [signal]
 */
export function readNewest(session, count, signal) {
  const { perMessage, min, max } = OPENING_BYTES
  const last = Math.min(Math.floor(OPENING_EVENTS_PER_MESSAGE * count), PAGE_EVENTS_MAX)
  const maxBytes = Math.min(Math.max(perMessage * count, min), max)
  return session.events({ last, types: [MESSAGE_TYPE, METADATA_TYPE], maxBytes, signal })
}

/**
 * Up to `count` messages before a place, oldest first.
 * @param {Session} session @param {Place} first @param {number} count @param {ShowOptions} options
 * @param {Event[]} [known] the `ai.message` events just before the place, newest first
 */
export async function readBefore(session, first, count, options, known = []) {
  /** @type {Entry[]} */ const older = []
  const oldest = () => older.at(-1) ?? first
  const isComplete = () => count <= older.length || oldest().position === 0
  /** @param {Entry[]} entries newest first @returns whether the chat shows any of them */
  async function take(entries) {
    const { length } = older
    for (const entry of entries) {
      if (isComplete() || oldest().position <= entry.position) continue
      if (entry.isPartial) await readInterrupted(session, entry, oldest().seq, options)
      older.push(entry)
    }
    return length < older.length
  }
  for (const event of known) {
    if (isComplete()) break
    const entry = entryOf(session, event)
    // Its status is in the end of its run, which a scan reads.
    if (entry.statusRun) break
    await take([entry])
  }
  while (!isComplete()) {
    const missing = count - older.length
    if (await take(await readSpans(session, oldest(), missing, options))) continue
    let hasFound = false
    // The newest message is likely to have spans.
    const wanted = oldest().position === Infinity ? 1 : missing
    for await (const entries of scan(session, oldest().seq, wanted, options)) {
      if ((hasFound = await take(entries))) break
    }
    if (!hasFound) break
  }
  return older.reverse()
}

/**
 * Rebuilds an answer whose route never stored the whole message.
 * @param {Session} session @param {Entry} start
 * @param {number | undefined} before the seq of a later message @param {ShowOptions} options
 */
export async function readInterrupted(session, start, before, options) {
  /** @type {UIMessageChunk[]} */ const chunks = []
  const cursor = await findChunks(session, start.seq, { ...options, before })
  // Every later answer begins with a run, so the messages need not be read.
  const types = [CHUNK_TYPE, "run.started", "run.ended"]
  for await (const event of readJoined(session, cursor, { ...options, types })) {
    if (before && before < event.seq) break
    if (event.type === CHUNK_TYPE) addChunk(chunks, event.payload)
    if (!isRunEvent(event)) continue
    if (event.type === "run.ended") noteEnd(start, event.payload)
    break
  }
  // A run that a fork cuts through has no end.
  noteEnd(start, { status: "stopped" })
  await completeInterrupted(start, chunks)
}

/** @param {Entry} start a partial message @param {UIMessageChunk[]} chunks all that it has got */
export async function completeInterrupted(start, chunks) {
  start.unfinishedSteps = findUnfinishedSteps(start, chunks, false)
  start.message = settled(await withChunks(start.message, chunks))
}

/**
 * The entries in the spans before a place, newest first.
 * @param {Session} session @param {Place} place @param {number} count @param {ShowOptions} options
 */
async function readSpans(session, { seq, span = 1, earlierSpans = [] }, count, options) {
  // A question takes one event, and an answer two.
  let left = Math.min(Math.ceil(1.5 * count), PAGE_EVENTS_MAX)
  const spans = [[seq - 1, span - 1], ...earlierSpans.slice(0, EARLIER_SPANS_MAX)]
  const requests = spans.map(async ([last, length]) => {
    const limit = Math.min(length, left)
    left -= limit
    const wanted = { ...options, before: last + 1, limit, types: [MESSAGE_TYPE] }
    return 0 < limit && last < seq ? (await session.events(wanted)).events.reverse() : []
  })
  const entries = []
  for (const [index, events] of (await Promise.all(requests)).entries()) {
    // The span's end was redacted, or the events were copied to other seqs.
    if (0 < index && events[0]?.seq !== spans[index][0]) break
    for (const event of events) {
      const entry = entryOf(session, event)
      // Its status may be in the end of its run.
      if (!entry.span) return entries
      entries.push(entry)
    }
  }
  return entries
}

/**
 * Pages of all entries before a seq, newest first.
 * @param {Session} session @param {number | null} before @param {number} count
 * @param {ShowOptions} options
 */
async function* scan(session, before, count, options) {
  // A question takes one event, and an answer three.
  const limit = Math.min(3 * count, PAGE_EVENTS_MAX)
  /** The first end of a run after the event. @type {RunEnd | undefined} */ let end
  while (before !== null) {
    const page = await session.events({
      ...options,
      before,
      limit,
      types: [MESSAGE_TYPE, "run.ended"],
    })
    const entries = []
    for (const event of page.events.reverse()) {
      if (isRunEvent(event)) end = /** @type {RunEnd} */ (event.payload)
      if (event.type !== MESSAGE_TYPE) continue
      const entry = entryOf(session, event)
      if (end && !entry.isPartial) noteEnd(entry, end)
      end = undefined
      entries.push(entry)
    }
    yield entries
    before = page.previous_cursor
  }
}
