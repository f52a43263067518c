/**
 * Stores a payload that is too large or too deep for the server as JSON text in several events. The
 * package does not export this file.
 *
 * The parts precede the event that refers to them. Readers therefore never see the parts of a write
 * that has failed.
 *
 * @import { Session } from "../../starcite.js"
 * @typedef {{ type: string, payload: Record<string, any> }} NewEvent
 */
import { StarciteError } from "../../starcite.js"

/** A character takes at most 3 bytes, so each part fits into a request. */
export const PART_LENGTH = 1_000_000
/** The member of a payload that has the `id` and the `count` of its parts. */
export const REFERENCE = "starcite_parts"
/** The server's limits for one request. */
const [BATCH_EVENTS_MAX, BATCH_BYTES_MAX, PAGE_EVENTS_MAX] = [1000, 8_000_000, 1000]
/** Room for the producer's name and number. */
const EVENT_BYTES_EXTRA = 100
/** The server accepts 64 levels, and a batch uses 3 of them. */
const PAYLOAD_DEPTH_MAX = 61

/** Whether these events exceed the size of one request. @param {NewEvent[]} events */
export function isTooLarge(events) {
  return BATCH_BYTES_MAX < events.reduce((sum, event) => sum + bytesOf(event), 0)
}

/** @param {object} payload a result of `JSON.parse` */
export function isTooDeep(payload) {
  let level = [payload]
  for (let depth = 0; depth < PAYLOAD_DEPTH_MAX && level.length !== 0; depth++) {
    level = level
      .flatMap(one => Object.values(one))
      .filter(member => member && typeof member === "object")
  }
  return level.length !== 0
}

/** Divides events into as few requests as the server's limits allow. @param {NewEvent[]} events */
export function* batches(events) {
  let [batch, bytes] = [/** @type {NewEvent[]} */ ([]), 0]
  for (const event of events) {
    const added = bytesOf(event)
    if (batch.length === BATCH_EVENTS_MAX || BATCH_BYTES_MAX < bytes + added) {
      yield batch
      ;[batch, bytes] = [[], 0]
    }
    batch.push(event)
    bytes += added
  }
  if (batch.length !== 0) yield batch
}

/** @param {string} json @param {string} partType @returns {NewEvent[]} */
export function partsOf(json, partType) {
  // Python would not join the halves of a surrogate pair that two parts divide.
  const text = json.replace(/[\ud800-\udfff]/g, half => `\\u${half.charCodeAt(0).toString(16)}`)
  const [id, count] = [crypto.randomUUID(), Math.ceil(text.length / PART_LENGTH)]
  return Array.from({ length: count }, (_, n) => ({
    type: partType,
    payload: {
      id,
      text: text.slice(n * PART_LENGTH, (n + 1) * PART_LENGTH),
      is_last: n + 1 === count,
    },
  }))
}

/**
 * The parts of a payload, and an event that refers to them. That event also has the members in `kept`.
 * @param {NewEvent} event @param {string} partType @param {string[]} kept @returns {[NewEvent[], NewEvent]}
 */
export function split({ type, payload }, partType, kept) {
  const parts = partsOf(JSON.stringify(payload), partType)
  const members = Object.fromEntries(kept.map(name => [name, payload[name]]))
  return [
    parts,
    {
      type,
      payload: { ...members, [REFERENCE]: { id: parts[0].payload.id, count: parts.length } },
    },
  ]
}

/**
 * Restores an event's payload. The parts of two writers can alternate.
 * @param {Session} session @param {string | undefined} createdAt
 * @param {{ seq: number, payload: any }} event @param {string} partType @returns {Promise<any>}
 */
export async function assemble(session, createdAt, { seq, payload }, partType) {
  if (!payload[REFERENCE]) return payload
  const { id, count } = payload[REFERENCE]
  /** @type {string[]} */ const newestFirst = []
  for (let before = seq; newestFirst.length < count;) {
    const missing = count - newestFirst.length
    if (before === 0) {
      const message = `Event ${seq} lacks ${missing} of its parts, which have the type ${partType}`
      throw new StarciteError(
        "values_missing",
        message,
        `GET /v1/sessions/${encodeURIComponent(session.id)}/events`,
      )
    }
    /** @type {import("../../starcite.js").Page<any>} */
    const page = await session.events({
      before,
      limit: Math.min(missing, PAGE_EVENTS_MAX),
      types: [partType],
      createdAt,
    })
    for (const { payload: part } of page.events.reverse()) {
      if (part.id === id) newestFirst.push(part.text)
    }
    before = page.previous_cursor ?? 0
  }
  return JSON.parse(newestFirst.reverse().join(""))
}

/** @param {NewEvent} event */
function bytesOf(event) {
  return new TextEncoder().encode(JSON.stringify(event)).length + EVENT_BYTES_EXTRA
}
