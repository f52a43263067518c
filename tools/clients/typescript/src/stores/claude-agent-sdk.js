/**
 * A `SessionStore` of the Claude Agent SDK: any host can resume a session that another host began.
 *
 * @import { OwnerOptions } from "./owner.js"
 * @import { Session, Starcite } from "../../starcite.js"
 * @typedef {{ projectKey: string, sessionId: string, subpath?: string | undefined }} SessionKey
 * @typedef {{ type: string, uuid?: string, [member: string]: unknown }} Entry
 */
import { Ownership } from "./owner.js"
import { PART_LENGTH, batches, isTooDeep, partsOf } from "./parts.js"
import { Sessions, ignoreGone } from "./sessions.js"
import { Ttl } from "./ttl.js"

const [ENTRY, PART] = ["claude.entry", "claude.part"]
const PAGE_EVENTS_MAX = 1000

/**
 * Keeps each transcript in a session whose id begins with `prefix`. The server deletes a transcript
 * `ttlSeconds` after its last entry.
 *
 * @param {Starcite} starcite
 * @param {{ prefix?: string | undefined, ttlSeconds?: number | undefined } & OwnerOptions<SessionKey>} [options]
 */
export function createSessionStore(starcite, { prefix = "claude", ttlSeconds, ...owners } = {}) {
  const ownership = new Ownership(starcite, owners)
  const [sessions, ttl] = [new Sessions(starcite, prefix, ttlSeconds), new Ttl(ttlSeconds)]
  /** The latest unfinished `append` of each session. @type {Map<string, Promise<void>>} */
  const appending = new Map()

  /** @param {SessionKey} key @param {import("./parts.js").NewEvent[]} added */
  async function write(key, added) {
    const session = sessions.get(names(key))
    const send = async () => {
      for (const batch of batches(added)) await session.appendBatch(batch)
    }
    const mayExist = await ownership.check(session, key)
    await ttl.applying(session, async () => {
      if (mayExist && (await send().then(() => true, ignoreGone))) return
      const { projectKey: project_key, sessionId: session_id, subpath } = key
      const metadata = {
        project_key,
        session_id,
        subpath,
        transcript: subpath ? "subagent" : "main",
      }
      await sessions.create(session, metadata, await ownership.of(key))
      await send()
    })
  }

  /** @param {Record<string, string>} wanted */
  async function list(wanted) {
    const found = []
    for await (const record of sessions.list(wanted, ownership.filter)) {
      const { id, metadata, last_event_at } = record
      const key = {
        projectKey: metadata.project_key,
        sessionId: metadata.session_id,
        subpath: metadata.subpath,
      }
      // A fork of a session inherits the metadata, but is no transcript.
      if (id !== sessions.id(names(key))) continue
      if (await ownership.accepts(record, key)) found.push({ key, changedAt: last_event_at })
    }
    return found
  }

  /** @param {SessionKey} key */
  async function subagents({ projectKey, sessionId }) {
    const found = await list({
      transcript: "subagent",
      project_key: projectKey,
      session_id: sessionId,
    })
    return found.map(({ key }) => key)
  }

  return {
    /** The session that holds a transcript. Sends nothing. @param {SessionKey} key @returns {Session} */
    session: key => sessions.get(names(key)),

    /** @param {SessionKey} key @param {Entry[]} entries @returns {Promise<void>} */
    async append(key, entries) {
      if (entries.length === 0) return
      const added = entries.flatMap(events)
      // Without the queue, a later call could overtake one that is creating the session.
      const [id, next] = [sessions.id(names(key)), () => write(key, added)]
      const written = appending.get(id)?.then(next, next) ?? next()
      appending.set(id, written)
      await written.finally(() => appending.get(id) === written && appending.delete(id))
    },

    /** @param {SessionKey} key @returns {Promise<Entry[] | null>} */
    async load(key) {
      const session = sessions.get(names(key))
      if (!(await ownership.check(session, key))) return null
      const entries = await lastCopies(read(session)).catch(ignoreGone)
      return entries?.length ? entries : null
    },

    /** @param {string} projectKey @returns {Promise<{ sessionId: string, mtime: number }[]>} */
    async listSessions(projectKey) {
      const found = await list({ transcript: "main", project_key: projectKey })
      return found.flatMap(({ key, changedAt }) =>
        changedAt ? [{ sessionId: key.sessionId, mtime: Date.parse(changedAt) }] : [],
      )
    },

    /** @param {SessionKey} key @returns {Promise<string[]>} */
    async listSubkeys(key) {
      return (await subagents(key)).map(({ subpath }) => subpath)
    },

    /** @param {SessionKey} key @returns {Promise<void>} */
    async delete(key) {
      const mayExist = await ownership.check(sessions.get(names(key)), key)
      // The main transcript goes last, so that an interrupted deletion stays visible.
      const keys = [...(key.subpath ? [] : await subagents(key)), ...(mayExist ? [key] : [])]
      for (const one of keys) await sessions.get(names(one)).delete().catch(ignoreGone)
    },
  }
}

/** @param {SessionKey} key */
function names({ projectKey, sessionId, subpath }) {
  return subpath ? [projectKey, sessionId, subpath] : [projectKey, sessionId]
}

/** @param {Entry} entry */
function events(entry) {
  const json = JSON.stringify(entry)
  if (PART_LENGTH < json.length) return partsOf(json, PART)
  const payload = JSON.parse(json)
  return isTooDeep(payload) ? partsOf(json, PART) : [{ type: ENTRY, payload }]
}

/**
 * The last copy of each `uuid`, at the place where its content first appears.
 *
 * The SDK resumes at the latest entry of a file, so a rewritten entry must move. The SDK also
 * resends batches and replays whole transcripts, which must move nothing.
 * @param {AsyncIterable<Entry>} entries
 */
async function lastCopies(entries) {
  /** @type {Entry[]} */ const distinct = []
  /** @type {Map<string | number, { places: number[], last: number }>} */ const copies = new Map()
  for await (const entry of entries) {
    const key = entry.uuid && typeof entry.uuid === "string" ? entry.uuid : distinct.length
    const places = copies.get(key)?.places ?? []
    const last =
      places.find(place => JSON.stringify(distinct[place]) === JSON.stringify(entry)) ??
      distinct.length
    if (last === distinct.length) {
      places.push(last)
      distinct.push(entry)
    }
    copies.set(key, { places, last })
  }
  const kept = new Set([...copies.values()].map(({ last }) => last))
  return distinct.filter((_, place) => kept.has(place))
}

/**
 * Parts without a last one are left out: their `append` has failed, or has not finished.
 * @param {Session} session @returns {AsyncGenerator<Entry, void, void>}
 */
async function* read(session) {
  /** @type {Map<string, string>} */ const parts = new Map()
  /** @type {{ next_cursor: number | null, created_at?: string }} */ let place = { next_cursor: 0 }
  while (place.next_cursor !== null) {
    const wanted = {
      cursor: place.next_cursor,
      createdAt: place.created_at,
      limit: PAGE_EVENTS_MAX,
      types: [ENTRY, PART],
    }
    /** @type {import("../../starcite.js").Page<any>} */ const page = await session.events(wanted)
    for (const { type, payload } of page.events) {
      if (type === PART) parts.set(payload.id, (parts.get(payload.id) ?? "") + payload.text)
      if (type === PART && !payload.is_last) continue
      yield type === PART ? JSON.parse(parts.get(payload.id) ?? "") : payload
    }
    place = page
  }
}
