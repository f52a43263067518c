/**
 * Erases a message of a chat, and its copies in forks.
 *
 * @import { Redactions } from "../../types/api.js"
 * @import { Range } from "./copies.js"
 * @import { Session, SessionRecord } from "../../starcite.js"
 */
import { findOrphanedUpdates, findRanges, findVersions } from "./copies.js"
import { StarciteError } from "../../starcite.js"

/**
 * Redacts a message with its chunks, copies, updates and earlier versions. The messages that an edit
 * of it has replaced are redacted too, since they would otherwise return to the chat.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Redactions>} the receipt, whose `kept_by` also names forks with their own copy
 */
export async function redactMessage(session, messageId, { forks, signal } = {}) {
  const record = await session.get({ signal })
  // The chat goes first: only its receipt names the forks of a deleted fork.
  const { ranges, ids } = await redactVersions(session, record, new Set([messageId]), signal)
  let isFound = 0 < ranges.length
  const keepers = []
  for await (const other of findForks(session, record, signal)) {
    const fork = session.client.session(other.id)
    if (forks) {
      const redacted = await redactVersions(fork, other, ids, signal).catch(ignore(404))
      if (redacted?.ranges.length) isFound = true
    } else {
      const found = await findVersions(fork, ids, { signal }).catch(ignore(404))
      if (found?.versions.length) keepers.push(fork.id)
    }
  }
  if (!isFound) {
    const rest = keepers.length === 0 ? "" : `, but these forks have it: ${keepers.join(", ")}`
    const cause = `The chat has no message ${messageId}${rest}`
    throw new StarciteError("not_found", cause, requestOf(session), { status: 404 })
  }
  // The server covers the forks that are still being copied, and refuses if one is out of reach.
  for (const { from, to } of forks ? ranges : []) {
    await session.redact(from, to, { forks, createdAt: record.created_at, signal })
  }
  const receipt = await session.redactions({ signal })
  const kept_by = [...new Set([...(receipt.kept_by ?? []), ...keepers])]
  return kept_by.length === 0 ? receipt : { ...receipt, kept_by }
}

/**
 * Redacts the messages in one session, and then any copy that a request has stored meanwhile.
 * @param {Session} session @param {SessionRecord} record @param {Set<string>} ids
 * @param {AbortSignal} [signal]
 */
async function redactVersions(session, { created_at: createdAt }, ids, signal) {
  const options = { createdAt, signal }
  /** @type {Range[]} */ const ranges = []
  /** @param {Range[]} found */
  async function redact(found) {
    for (const { from, to } of found) await session.redact(from, to, options)
    ranges.push(...found)
  }
  for (;;) {
    const found = await findVersions(session, ids, options)
    const newest = found.versions.at(-1)
    if (!newest) break
    const { run } = await session.get({ signal })
    if (newest.isPartial && run && run.seq < newest.seq) {
      const cause = `The answer ${newest.id} is still being written; stop it first`
      throw new StarciteError("run_active", cause, requestOf(session), { status: 409 })
    }
    await redact(await findRanges(session, found.versions, ids, options))
    ids = found.ids
  }
  await redact(await findOrphanedUpdates(session, options))
  return { ranges, ids }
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
