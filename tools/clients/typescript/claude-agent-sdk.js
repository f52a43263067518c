/**
 * A `SessionStore` of the Claude Agent SDK: any host can resume a session that another host began.
 *
 * @import { Session, Starcite } from "./starcite.js"
 * @typedef {{ projectKey: string, sessionId: string, subpath?: string }} SessionKey
 * @typedef {{ type: string, uuid?: string, [member: string]: unknown }} Entry
 */
import { Sessions, ignoreGone } from "./stores.js"

const [ENTRY, PART] = ["claude.entry", "claude.part"]
/** A longer entry, such as one with a PDF, is stored as several events. */
const PART_LENGTH = 1_000_000
/** The server's limits for a batch are 1,000 events and 8 MB, and a character may take 3 bytes. */
const [BATCH_EVENTS, BATCH_LENGTH] = [1000, 2_500_000]
const PAGE_EVENTS_MAX = 1000

/**
 * Keeps each transcript in a session whose id begins with `prefix`. The server deletes a transcript
 * `ttlSeconds` after its last entry.
 *
 * @param {Starcite} starcite
 * @param {{ prefix?: string, ttlSeconds?: number }} [options]
 */
export function createSessionStore(starcite, { prefix = "claude", ttlSeconds } = {}) {
  const sessions = new Sessions(starcite, prefix, ttlSeconds)
  /** The latest unfinished `append` of each session. @type {Map<string, Promise<void>>} */
  const appending = new Map()

  /** @param {SessionKey} key @param {Entry[]} entries */
  async function write(key, entries) {
    const session = sessions.get(names(key))
    for (const batch of batches(entries)) {
      if (await session.appendBatch(batch).catch(ignoreGone)) continue
      const { projectKey: project_key, sessionId: session_id, subpath } = key
      await sessions.create(session, { project_key, session_id, subpath, transcript: subpath ? "subagent" : "main" })
      await session.appendBatch(batch)
    }
  }

  /** @param {Record<string, string>} wanted */
  async function list(wanted) {
    const found = []
    for await (const { id, metadata, last_event_at } of sessions.list(wanted)) {
      const key = { projectKey: metadata.project_key, sessionId: metadata.session_id, subpath: metadata.subpath }
      // A fork of a session inherits the metadata, but is no transcript.
      if (id === sessions.id(names(key))) found.push({ key, changedAt: last_event_at })
    }
    return found
  }

  /** @param {SessionKey} key */
  async function subagents({ projectKey, sessionId }) {
    const found = await list({ transcript: "subagent", project_key: projectKey, session_id: sessionId })
    return found.map(({ key }) => key)
  }

  return {
    /** The session that holds a transcript. Sends nothing. @param {SessionKey} key @returns {Session} */
    session: key => sessions.get(names(key)),

    /** @param {SessionKey} key @param {Entry[]} entries @returns {Promise<void>} */
    async append(key, entries) {
      // Without the queue, a later call could overtake one that is creating the session.
      const [id, next] = [sessions.id(names(key)), () => write(key, entries)]
      const written = appending.get(id)?.then(next, next) ?? next()
      appending.set(id, written)
      await written.finally(() => appending.get(id) === written && appending.delete(id))
    },

    /** @param {SessionKey} key @returns {Promise<Entry[] | null>} */
    async load(key) {
      const entries = await read(sessions.get(names(key))).catch(ignoreGone)
      return entries?.length ? entries : null
    },

    /** @param {string} projectKey @returns {Promise<{ sessionId: string, mtime: number }[]>} */
    async listSessions(projectKey) {
      const found = await list({ transcript: "main", project_key: projectKey })
      return found.flatMap(({ key, changedAt }) => (changedAt ? [{ sessionId: key.sessionId, mtime: Date.parse(changedAt) }] : []))
    },

    /** @param {SessionKey} key @returns {Promise<string[]>} */
    async listSubkeys(key) {
      return (await subagents(key)).map(({ subpath }) => subpath)
    },

    /** @param {SessionKey} key @returns {Promise<void>} */
    async delete(key) {
      // The main transcript goes last, so that an interrupted deletion stays visible.
      const keys = key.subpath ? [key] : [...(await subagents(key)), key]
      for (const one of keys) await sessions.get(names(one)).delete().catch(ignoreGone)
    },
  }
}

/** @param {SessionKey} key */
function names({ projectKey, sessionId, subpath }) {
  return subpath ? [projectKey, sessionId, subpath] : [projectKey, sessionId]
}

/** The events for entries, in as few requests as the server's limits allow. @param {Entry[]} entries */
function* batches(entries) {
  let [batch, length] = [/** @type {{ type: string, payload: object }[]} */ ([]), 0]
  for (const event of entries.flatMap(events)) {
    const added = JSON.stringify(event).length
    if (batch.length === BATCH_EVENTS || BATCH_LENGTH < length + added) {
      yield batch
      ;[batch, length] = [[], 0]
    }
    batch.push(event)
    length += added
  }
  if (batch.length !== 0) yield batch
}

/** @param {Entry} entry @returns {{ type: string, payload: object }[]} */
function events(entry) {
  const json = JSON.stringify(entry)
  if (json.length <= PART_LENGTH) return [{ type: ENTRY, payload: entry }]
  // Python would not join the halves of a surrogate pair that two parts divide.
  const text = json.replace(/[\ud800-\udfff]/g, half => `\\u${half.charCodeAt(0).toString(16)}`)
  const [id, count] = [crypto.randomUUID(), Math.ceil(text.length / PART_LENGTH)]
  return Array.from({ length: count }, (_, n) => ({
    type: PART,
    payload: { id, text: text.slice(n * PART_LENGTH, (n + 1) * PART_LENGTH), is_last: n + 1 === count },
  }))
}

/** Parts without a last one are left out: their `append` has failed, or has not finished. @param {Session} session */
async function read(session) {
  /** @type {Map<string | number, Entry>} */ const entries = new Map()
  /** @type {Map<string, string>} */ const parts = new Map()
  /** @type {{ next_cursor: number | null, created_at?: string }} */ let place = { next_cursor: 0 }
  while (place.next_cursor !== null) {
    const wanted = { cursor: place.next_cursor, createdAt: place.created_at, limit: PAGE_EVENTS_MAX, types: [ENTRY, PART] }
    /** @type {import("./starcite.js").Page<any>} */ const page = await session.events(wanted)
    for (const { type, payload } of page.events) {
      if (type === PART) parts.set(payload.id, (parts.get(payload.id) ?? "") + payload.text)
      if (type === PART && !payload.is_last) continue
      const entry = type === PART ? JSON.parse(parts.get(payload.id) ?? "") : payload
      // The SDK resends batches and replays whole transcripts, long after the server has forgotten their keys.
      const key = entry.uuid && typeof entry.uuid === "string" ? entry.uuid : entries.size
      if (!entries.has(key)) entries.set(key, entry)
    }
    place = page
  }
  return [...entries.values()]
}
