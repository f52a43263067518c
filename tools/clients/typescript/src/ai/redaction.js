/**
 * Erases a message of a chat, and its copies in forks.
 *
 * @import { Redactions } from "../../types/api.js"
 * @import { ShowOptions } from "../core/options.js"
 * @import { Range, Version, Wanted } from "./copies.js"
 * @import { Session, SessionRecord } from "../../starcite.js"
 */
import { findOrphanedUpdates, findRanges, findVersions } from "./copies.js"
import { CHUNK_TYPE, MESSAGE_TYPE, readEvents } from "./entries.js"
import { StarciteError } from "../../starcite.js"

/**
 * @typedef {object} Chat
 * @property {Session} session
 * @property {ShowOptions} options
 * @property {Wanted & { versions: Version[] }} found
 * @property {Version[]} inherited what the redaction of its source will erase
 */

/**
 * Redacts a message with its chunks, copies, updates and earlier versions. The messages that an edit
 * of it has replaced are redacted too. Forks lose all of these, unless `forks` is `false`.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Redactions>} the receipt, whose `kept_by` also names forks with their own copy
 */
export async function redactMessage(session, messageId, { forks = true, signal } = {}) {
  const record = await session.get({ signal })
  const options = { createdAt: record.created_at, signal }
  const named = { ids: new Set([messageId]), keys: new Set() }
  const own = await findEnded(session, named, options)
  // Only a receipt names the forks of a deleted fork, and only while they keep a redacted event.
  const probe = own.versions[0] && (await findProbe(session, own.versions[0], options))
  if (probe) await session.redact(probe, probe, { ...options, forks: false })

  /** @type {Chat[]} */ const chats = [{ session, options, found: own, inherited: [] }]
  for await (const { id, created_at, forked_from } of findForks(session, record, signal)) {
    const [fork, options] = [session.client.session(id), { createdAt: created_at, signal }]
    const source = chats.find(chat => chat.session.id === forked_from?.session) ?? chats[0]
    const found = await findVersions(fork, source.found, options).catch(ignore(404))
    if (found) chats.push({ session: fork, options, found, inherited: source.found.versions })
  }
  const holders = chats.slice(1).filter(({ found }) => 0 < found.versions.length)

  if (forks) {
    // A source goes after its forks, so that a repetition still finds them, and what they must lose.
    for (const fork of chats.slice(1).reverse()) await redactChat(fork, forks).catch(ignore(404))
    // The server covers the forks that are still being copied, and refuses if one is out of reach.
    if (probe) await session.redact(probe, probe, { ...options, forks })
  }
  await redactChat(chats[0], forks)

  const receipt = await session.redactions({ signal })
  const keepers = forks ? [] : holders.map(chat => chat.session.id)
  const kept_by = [...new Set([...(receipt.kept_by ?? []), ...keepers])]
  if (!probe && (!forks || holders.length === 0)) {
    const rest = kept_by.length === 0 ? "" : `, but these may keep it: ${kept_by.join(", ")}`
    const cause = `The chat has no message ${messageId}${rest}`
    throw new StarciteError("not_found", cause, requestOf(session), { status: 404 })
  }
  return kept_by.length === 0 ? receipt : { ...receipt, kept_by }
}

/**
 * Redacts the messages in one session, and then any copy that a request has stored meanwhile.
 * @param {Chat} chat @param {boolean} forks
 */
async function redactChat({ session, options, found, inherited }, forks) {
  /** @param {Range[]} ranges */
  async function redact(ranges) {
    for (const { from, to } of ranges) await session.redact(from, to, { ...options, forks })
  }
  const inheritedKeys = new Map(inherited.map(({ seq, key }) => [seq, key]))
  for (;;) {
    const { ids } = found
    found = await findEnded(session, found, options)
    const versions = found.versions.filter(({ seq, key }) => inheritedKeys.get(seq) !== key)
    if (versions.length === 0) break
    await redact(await findRanges(session, versions, ids, options))
  }
  await redact(await findOrphanedUpdates(session, found.versions, options))
}

/**
 * Like `findVersions`, but refuses an answer in progress.
 * @param {Session} session @param {Wanted} wanted @param {ShowOptions} options
 */
async function findEnded(session, wanted, options) {
  const found = await findVersions(session, wanted, options)
  const newest = found.versions.at(-1)
  if (!newest?.isPartial) return found
  const { run } = await session.get({ signal: options.signal })
  if (!run || newest.seq < run.seq) return found
  const cause = `The answer ${newest.id} is still being written; stop it first`
  throw new StarciteError("run_active", cause, requestOf(session), { status: 409 })
}

/**
 * The first event of a version that has content. An answer keeps its start, which has its id.
 * @param {Session} session @param {Version} version @param {ShowOptions} options
 */
async function findProbe(session, { seq, isPartial }, options) {
  if (!isPartial) return seq
  const wanted = { ...options, cursor: seq, types: [MESSAGE_TYPE, CHUNK_TYPE], limit: 1 }
  const { value: next } = await readEvents(session, wanted).next()
  return next?.type === CHUNK_TYPE ? next.seq : seq
}

/**
 * The forks of a session and their forks, as far as the caller may read them.
 * @param {Session} session @param {SessionRecord} record @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<SessionRecord, void, void>}
 */
async function* findForks(session, record, signal) {
  const { client } = session
  /** @param {string} id */
  const get = id => client.session(id).get({ signal }).catch(ignore(403, 404))
  // A receipt also names the sources of a fork, which keep their messages.
  const sources = new Set()
  for (let child = record; child.forked_from && !sources.has(child.forked_from.session);) {
    sources.add(child.forked_from.session)
    child = (await get(child.forked_from.session)) ?? child
  }
  const family = new Map([[record.id, record]])
  for (const id of (await session.redactions({ signal })).kept_by ?? []) {
    const fork = !sources.has(id) && (await get(id))
    if (fork) family.set(id, fork)
  }
  for (const parent of family.values()) {
    if (parent.id !== record.id) yield parent
    try {
      for await (const fork of client.list({ forkedFrom: parent.id, archived: "all", signal })) {
        // An older session is the fork of an earlier session with the same id.
        if (parent.created_at <= fork.created_at) family.set(fork.id, fork)
      }
    } catch (error) {
      // An agent's token cannot list sessions.
      ignore(403)(error)
    }
  }
}

/** @param {number[]} statuses @returns {(error: any) => undefined} */
function ignore(...statuses) {
  return error => {
    if (error?.code === "no_answer" || !statuses.includes(error?.status)) throw error
  }
}

/** @param {Session} session */
const requestOf = session => `POST /v1/sessions/${session.id}/redact`
