/**
 * Keeps the chunks of an answer cheap to read before its whole message is stored.
 *
 * The server joins consecutive deltas, but not interleaved ones, or chunks that replace a part. When
 * those outweigh the answer, the route stores a snapshot, from which later readers start. A snapshot
 * is an `ai.chunk` that changes no message, so released clients ignore it and still redact it. The
 * `ai.snapshot` event before it has no content, and lets readers find it.
 *
 * @import { UIMessageChunk } from "ai"
 * @import { ShowOptions } from "../core/options.js"
 * @import { Event, Session } from "../../starcite.js"
 */
import { CHUNK_TYPE, SNAPSHOT_TYPE } from "./entries.js"

const DELTA_TYPES = ["text-delta", "reasoning-delta", "tool-input-delta"]
/** Anthropic's provider opens every response with a `custom` part. */
const EMPTY_TYPES =
  /^(start|finish|error|abort|custom|message-metadata|\w+-step|(text|reasoning)-(start|end))$/
/** A reader gets up to this many deltas singly, before it joins by their member. */
const PAGE_EVENTS = 50
/** About the length of an event without its payload. */
const ENVELOPE_LENGTH = 350
/** A snapshot must save readers this length, and all but this share of their cost. */
const [SAVED_LENGTH_MIN, SNAPSHOT_SHARE_MAX] = [32_000, 1 / 3]
/** A character takes at most 3 bytes, so a snapshot fits into a request. */
const SNAPSHOT_LENGTH_MAX = 2_500_000

/** The chunks that a route has written for one partial message. */
export class WrittenChunks {
  /** @type {UIMessageChunk[]} */ chunks = []
  /** What a new reader would download. */
  #readLength = 0
  #nextCheckLength = SAVED_LENGTH_MIN
  /** The newest delta without its text, and how often it has been repeated. */
  #series = { frame: "", count: 0 }

  /** @param {any} chunk */
  add(chunk) {
    this.chunks.push(chunk)
    const isDelta = DELTA_TYPES.includes(chunk.type)
    const text = isDelta ? String(chunk[textMemberOf(chunk)]) : ""
    const frame = JSON.stringify(isDelta ? { ...chunk, [textMemberOf(chunk)]: "" } : chunk)
    const count = isDelta && frame === this.#series.frame ? this.#series.count + 1 : 0
    this.#series = { frame, count }
    const isJoined = (chunk.type === "tool-input-delta" ? PAGE_EVENTS : 0) < count
    this.#readLength += text.length + (isJoined ? 0 : frame.length + ENVELOPE_LENGTH)
  }

  /** The events of a snapshot, if one is due. @param {number} start the partial message's seq */
  takeSnapshot(start) {
    if (this.#readLength < this.#nextCheckLength) return undefined
    this.chunks = compact(this.chunks)
    // As text, the chunks cannot exceed the server's limit for nesting.
    const snapshot = JSON.stringify(this.chunks)
    const { length } = snapshot
    const isDue = length <= Math.min(this.#readLength * SNAPSHOT_SHARE_MAX, SNAPSHOT_LENGTH_MAX)
    if (isDue) this.#readLength = length
    this.#nextCheckLength = this.#readLength + Math.max(length, SAVED_LENGTH_MIN)
    if (!isDue) return undefined
    const payload = { type: "message-metadata", snapshot }
    return [
      { type: SNAPSHOT_TYPE, payload: { start } },
      { type: CHUNK_TYPE, payload },
    ]
  }
}

/** Whether the chunk gives its message something to show. @param {any} chunk */
export function hasContent(chunk) {
  return !EMPTY_TYPES.test(chunk.type) && !chunk.transient && chunk.delta !== ""
}

/** Fewer chunks that result in the same message. @param {UIMessageChunk[]} chunks */
export function compact(chunks) {
  /** @type {any[]} */ const result = []
  /** The chunk that a later one can extend or replace, by its part. @type {Map<string, any>} */
  const open = new Map()
  for (const chunk of /** @type {any[]} */ (chunks)) {
    const { type, id = chunk.toolCallId } = chunk
    if (type.endsWith("-step")) open.clear()
    const isData = type.startsWith("data-")
    const part = id == null || chunk.transient ? "" : `${isData ? type : type.split("-")[0]} ${id}`
    const earlier = part && open.get(part)?.type === type ? open.get(part) : undefined
    if (earlier && DELTA_TYPES.includes(type)) {
      earlier[textMemberOf(chunk)] += chunk[textMemberOf(chunk)]
      earlier.providerMetadata = chunk.providerMetadata ?? earlier.providerMetadata
    } else if (earlier && isData) earlier.data = chunk.data
    else if (earlier?.preliminary) {
      Object.assign(earlier, { preliminary: undefined, output: undefined }, chunk)
    } else {
      result.push({ ...chunk })
      open.set(part, result.at(-1))
    }
  }
  return /** @type {UIMessageChunk[]} */ (result)
}

/** Adds the payload of an `ai.chunk`. @param {UIMessageChunk[]} chunks @param {any} payload */
export function addChunk(chunks, payload) {
  if (payload.type !== "message-metadata" || !payload.snapshot) chunks.push(payload)
  else if (chunks.length === 0) for (const chunk of JSON.parse(payload.snapshot)) chunks.push(chunk)
}

/**
 * The cursor from which to read the chunks of a partial message.
 * @param {Session} session @param {number} start its seq
 * @param {ShowOptions & { before?: number }} options `before` is the seq of a later message
 */
export async function findChunks(session, start, options) {
  // The starts of runs end the server's search in a chat without snapshots.
  const types = [SNAPSHOT_TYPE, "run.started"]
  const { events } = await session.events({
    ...options,
    types,
    [options.before ? "limit" : "last"]: 3,
  })
  return (
    events.findLast(({ type, payload }) => type === SNAPSHOT_TYPE && payload.start === start)
      ?.seq ?? start
  )
}

/**
 * The events after a cursor that exist now, with joined deltas of every kind.
 * @param {Session} session @param {number | null} cursor @param {ShowOptions} options
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
export async function* readJoined(session, cursor, options) {
  for (let join = "delta"; cursor !== null;) {
    const page = await session.events({ ...options, cursor, join, limit: PAGE_EVENTS })
    yield* page.events
    join = textMemberOf(page.events.at(-1)?.payload)
    cursor = page.next_cursor
  }
}

/** @param {{ type?: unknown } | undefined} chunk */
const textMemberOf = chunk => (chunk?.type === "tool-input-delta" ? "inputTextDelta" : "delta")
