/**
 * Finds the events of one session that must be erased with a message.
 *
 * @import { ShowOptions } from "../core/options.js"
 * @import { Session } from "../../starcite.js"
 */
import {
  CHUNK_TYPE,
  MESSAGE_TYPE,
  METADATA_TYPE,
  REDACTED_TYPE,
  SNAPSHOT_TYPE,
  entryOf,
  readEvents,
} from "./entries.js"

/**
 * An `ai.message` without its content.
 * @typedef {object} Version
 * @property {number} seq
 * @property {number} position
 * @property {string} id
 * @property {string} key is the same for all copies of one version, also in forks
 * @property {number} firstSeq of the first event with the message's id
 * @property {boolean} isPartial
 * @property {string} [slot] is the same for an answer and for those that were generated in its place
 */
/** @typedef {{ from: number, to: number }} Range */
/**
 * What must be erased: the messages with `ids` in all their versions, and the versions with `keys`.
 * @typedef {{ ids: Set<string>, keys: Set<string> }} Wanted
 */

/**
 * The wanted messages, the earlier answers in their place, and the messages that they have replaced.
 * `ids` in the result names the first two kinds, and `keys` all of them.
 * @param {Session} session @param {Wanted} wanted @param {ShowOptions} options
 * @returns {Promise<Wanted & { versions: Version[] }>} the versions, oldest first
 */
export async function findVersions(session, { ids: named, keys }, options) {
  const all = await readVersions(session, options)
  const [ids, slots, keptIds, keptKeys] = [new Set(named), new Set(), new Set(), new Set()]
  const questions = all.filter(({ id, slot }) => named.has(id) && !slot)
  /** @type {Version[]} */ const versions = []
  // The lowest positions of the later events: of all, of those that stay, and of the question.
  let [lowest, lowestKept, lowestEdit] = [Infinity, Infinity, Infinity]
  for (const version of all.reverse()) {
    const { seq, position, id, key, slot } = version
    const isReplaced = lowest <= position
    // An earlier answer stays if the chat has switched back to it since.
    if (isReplaced && slots.has(slot) && !keptIds.has(id)) ids.add(id)
    if (ids.has(id) && slot) slots.add(slot)
    // A message that a switch has brought back stays, or forks would lose what the chat shows.
    const wasEditedAway =
      lowestEdit <= position && questions[0].firstSeq < seq && !keptKeys.has(key)
    const wouldReturn = isReplaced && position < lowestKept
    if (ids.has(id) || keys.has(key) || wasEditedAway || wouldReturn) versions.push(version)
    else {
      lowestKept = Math.min(lowestKept, position)
      keptIds.add(id)
      keptKeys.add(key)
    }
    if (named.has(id) && !slot) lowestEdit = Math.min(lowestEdit, position)
    lowest = Math.min(lowest, position)
  }
  const allKeys = new Set([...keys, ...versions.map(({ key }) => key)])
  return { versions: versions.reverse(), ids, keys: allKeys }
}

/**
 * The events of the versions and their chunks. The order lets a retry find what an interrupted
 * redaction has left: chunks precede their message, and the named messages come last.
 * @param {Session} session @param {Version[]} versions @param {Set<string>} named
 * @param {ShowOptions} options @returns {Promise<Range[]>}
 */
export async function findRanges(session, versions, named, options) {
  const bySeq = new Map(versions.map(version => [version.seq, version]))
  const types = [MESSAGE_TYPE, CHUNK_TYPE, SNAPSHOT_TYPE, REDACTED_TYPE]
  const wanted = { cursor: versions[0].seq - 1, types, join: "delta" }
  /** @type {(Range & { rank: number })[]} */ const ranges = []
  /** @type {Version | undefined} */ let owner
  for await (const event of readEvents(session, { ...wanted, ...options })) {
    const { seq, first_seq: from = seq } = event
    const isMessage = event.type === MESSAGE_TYPE
    if (isMessage && owner === versions.at(-1)) break
    if (isMessage) owner = bySeq.get(seq)
    // Forks may keep a chunk that an interrupted redaction has erased here.
    if (!owner || (event.type === REDACTED_TYPE && !owner.isPartial)) continue
    const last = ranges.at(-1)
    if (last?.to === from - 1) last.to = seq
    else ranges.push({ from, to: seq, rank: !isMessage ? 0 : named.has(owner.id) ? 2 : 1 })
  }
  return ranges.sort((one, other) => one.rank - other.rank)
}

/**
 * The updates of metadata whose message is redacted, or will be.
 * @param {Session} session @param {Version[]} doomed @param {ShowOptions} options
 * @returns {Promise<Range[]>}
 */
export async function findOrphanedUpdates(session, doomed, options) {
  const updates = []
  for await (const event of readEvents(session, { ...options, types: [METADATA_TYPE] })) {
    updates.push(event)
  }
  if (updates.length === 0) return []
  const seqs = new Set(doomed.map(({ seq }) => seq))
  const kept = (await readVersions(session, options)).filter(({ seq }) => !seqs.has(seq))
  const ids = new Set(kept.map(({ id }) => id))
  return updates
    .filter(({ payload }) => !ids.has(payload.id))
    .map(({ seq }) => ({ from: seq, to: seq }))
}

/** @param {Session} session @param {ShowOptions} options */
async function readVersions(session, options) {
  /** @type {Version[][]} */ const [versions, chat] = [[], []]
  for await (const event of readEvents(session, { ...options, types: [MESSAGE_TYPE] })) {
    const { seq, firstSeq, position, isPartial, message, details } = entryOf(session, event)
    while (position <= (chat.at(-1)?.position ?? -1)) chat.pop()
    const slot = message.role === "assistant" ? `${position} ${chat.at(-1)?.id}` : undefined
    // An answer grows under its id. An edit keeps its question's id, and only a copy keeps the time.
    const key = slot ? message.id : `${message.id} ${details.time}`
    const version = { seq, firstSeq, position, id: message.id, key, isPartial, slot }
    chat.push(version)
    versions.push(version)
  }
  return versions
}
