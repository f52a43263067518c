// Stores a keyed append once, whichever run repeats it.
//
// The server remembers keys for the whole session, but counts an event's run as content. It refuses
// a repetition in another run like a different event, and only the stored events tell them apart.
/** @import { Receipt } from "../../types/api.js" */
/** @import { BatchEvent } from "./options.js" */
/** @import { Query } from "./connection.js" */
/** @import { Event, Page } from "./session.js" */
import { StarciteError, isPassing } from "./errors.js"
import { BATCH_EVENTS, members, numbered } from "./wire.js"

/** The codes with which the server refuses a key that it knows. */
const KEY_CONFLICTS = ["idempotency_conflict", "producer_replay_conflict", "producer_seq_conflict"]
/** The events of one page in the search for a key. */
const SEARCH_EVENTS = 100

/**
 * @typedef {object} Keyed
 * @property {string} key
 * @property {string[]} events their members, without the key
 * @property {string | undefined} opening the first event as `openingOf` returns it, if there are more
 * @property {boolean} isBatch
 * @property {number | undefined} run
 * @property {boolean} hasToken
 * @property {string} path the session's
 * @property {(query: Query) => Promise<Page<any>>} read
 * @property {() => Promise<number>} forkedAt the last seq that the session has inherited
 * @property {(events: string[], marks: Record<string, unknown>) => Promise<any>} post
 *   `marks` identify the first event
 */

/** Returns the server's response, or the receipts of the first append. @param {Keyed} append */
export async function appendKeyed(append) {
  const { key, events, opening, isBatch, run, post } = append
  const withKey = `${opening ?? events[0]},${members({ idempotency_key: key })}`

  // Version 0.7.0 sent these keys as producers, so the server does not know them as keys.
  const older = (isBatch || append.hasToken) && (await findAsProducer(append))
  if (older) {
    if (older.metadata?.starcite_run !== run) return firstReceipts(append, older)
    // The server would let a batch continue a single event of this producer.
    if (1 < events.length) await firstReceipts(append, older)
    const marks = { producer_id: key, producer_seq: 1 }
    return post(numbered(isBatch ? events : [withKey], key, 1), marks)
  }

  // A key for each event would displace the session's other keys. All batches end at one number, so
  // that a longer one cannot continue a stored one whose key the session has forgotten.
  const rest = numbered(events.slice(1), key, BATCH_EVENTS + 2 - events.length)
  try {
    return await post([withKey, ...rest], { idempotency_key: key })
  } catch (/** @type {any} */ error) {
    if (!KEY_CONFLICTS.includes(error?.code)) throw error
    const stored = await search(append, event => event.idempotency_key === key, Infinity)
    if (!stored || stored.metadata?.starcite_run === run) throw error
    return firstReceipts(append, stored)
  }
}

/**
 * The members of a keyed batch's first event. The server compares only that event by the key, so it
 * states the batch's size.
 * @param {BatchEvent} event @param {number} size
 */
export function openingOf({ payload = {}, ...event }, size) {
  const own = /** @type {any} */ (event.metadata)?.toJSON?.() ?? event.metadata ?? {}
  // The server refuses any other metadata.
  const isObject = typeof own === "object" && !Array.isArray(own)
  const metadata = isObject ? { ...own, starcite_batch_size: size } : own
  return members({ ...event, payload, metadata })
}

/** @param {Keyed} append */
async function findAsProducer(append) {
  const isFirst = (/** @type {Event} */ event) =>
    event.producer_id === append.key && event.producer_seq === 1
  const found = await search(append, isFirst, SEARCH_EVENTS + append.events.length - 1)
  // A fork inherits events, but no keys.
  return found && found.seq > (await append.forkedAt()) ? found : undefined
}

/**
 * The newest event that matches, among the last `count` of the first event's type.
 * @param {Keyed} append @param {(event: Event) => boolean} matches @param {number} count
 */
async function search({ events, read }, matches, count) {
  const { type } = JSON.parse(`{${events[0]}}`)
  const types = /[,*]/.test(type) ? undefined : type
  /** @type {Query} */ let place = { last: SEARCH_EVENTS }
  for (let left = count; left > 0; left -= SEARCH_EVENTS) {
    const page = await read({ ...place, types }).catch(error => {
      // A token may lack the right to read. The append reports any other cause.
      if (!(error instanceof StarciteError) || isPassing(error)) throw error
    })
    const found = page?.events.findLast(matches)
    if (found || !page?.previous_cursor) return found
    place = { before: page.previous_cursor, limit: SEARCH_EVENTS }
  }
}

/** The receipts of the append that begins with `first`, if it has the same content. @param {Keyed} append @param {Event} first */
async function firstReceipts({ key, events, read, path }, first) {
  const [stored, end] = [[first], first.seq + events.length]
  let page
  // One more event shows whether the stored batch is longer.
  do {
    const cursor = stored[stored.length - 1].seq
    page = await read({ cursor, limit: end - cursor })
    stored.push(...page.events)
  } while (page.next_cursor !== null && stored.length <= events.length)

  const own = stored.filter(event => event === first || event.producer_id === key)
  const isSame =
    own.length === events.length &&
    own.every((event, index) => hasContent(event, JSON.parse(`{${events[index]}}`)))
  if (!isSame) {
    const message = `The key "${key}" was already used with different content, at seq ${first.seq}`
    throw new StarciteError("idempotency_conflict", message, `POST ${path}/append`, { status: 409 })
  }
  const { last_seq } = page
  /** @type {Receipt[]} */
  const receipts = own.map(({ seq }) => ({
    seq,
    last_seq,
    deduped: true,
    cursor: seq,
    committed_cursor: 0,
  }))
  return { events: receipts }
}

/** Ignores who wrote the event, since the next run may have another worker. @param {Event} stored @param {any} sent */
function hasContent(stored, sent) {
  const content = (/** @type {any} */ { type, payload, source, refs, metadata }) => {
    const own = Object.entries(metadata ?? {}).filter(([name]) => !name.startsWith("starcite_"))
    return sortedJson([type, payload, source ?? null, refs ?? {}, Object.fromEntries(own)])
  }
  return content(stored) === content(sent)
}

/** @param {unknown} value */
function sortedJson(value) {
  return JSON.stringify(value, (_, one) => {
    if (!one || typeof one !== "object" || Array.isArray(one)) return one
    return Object.fromEntries(Object.entries(one).sort(([a], [b]) => (a < b ? -1 : 1)))
  })
}
