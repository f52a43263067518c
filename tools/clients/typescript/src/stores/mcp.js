/**
 * An `EventStore` of the Model Context Protocol: a client whose connection broke gets the messages that it has missed.
 *
 * @import { OwnerOptions } from "./owner.js"
 * @import { Session, Starcite } from "../../starcite.js"
 */
import { Ownership } from "./owner.js"

/**
 * The store of one MCP session. Make one for each, with its transport: some versions of the protocol's packages name streams
 * alike in all sessions, and a client would be sent the answers of another.
 *
 * It works with MCP's revisions 2025-03-26 to 2025-11-25. Revision 2026-07-28 has no resumption.
 *
 * @param {Starcite} starcite
 * @param {string} sessionId what the transport's `sessionIdGenerator` returns
 * @param {{ ttlSeconds?: number | undefined } & OwnerOptions<string>} [options] messages are kept for `ttlSeconds` after the last one
 */
export function createEventStore(starcite, sessionId, { ttlSeconds = 86_400, ...owners } = {}) {
  const ownership = new Ownership(starcite, owners)
  const id = `mcp:${sessionId}`
  /** @type {Promise<{ session: Session, createdAt: string }> | undefined} */
  let opened
  // The transport sends a message live only if its stream is connected when `storeEvent` returns, and connects the stream
  // after a replay. A message that was stored during a replay would reach its client in neither way, so the two take turns.
  /** @type {Set<Promise<string>>} */ const storing = new Set()
  /** @type {Promise<unknown>} */ let replaying = Promise.resolve()
  /** @param {string} streamId */
  const typeOf = streamId => `mcp.${encodeURIComponent(streamId)}`
  const open = async () => {
    const session = await starcite.open(id, { ttlSeconds, ...(await ownership.of(sessionId)) })
    return { session, createdAt: (await session.get()).created_at }
  }
  /**
   * An event's id names the life of the session too, since seqs begin again after it has expired.
   * @param {number} seq @param {string} stream @param {string} createdAt
   */
  const idOf = (seq, stream, createdAt) =>
    [sessionId, seq, stream, createdAt].map(encodeURIComponent).join("/")
  /** @param {string} eventId */
  const place = eventId => {
    const [mcpSession, seq, stream, createdAt] = eventId.split("/").map(decodeURIComponent)
    return mcpSession === sessionId && stream !== undefined
      ? { stream, seq: Number(seq), createdAt }
      : undefined
  }

  return {
    /** @param {string} streamId @param {object} message */
    async storeEvent(streamId, message) {
      const store = async () => {
        const { session, createdAt } = await (opened ??= open())
        return idOf((await session.append(typeOf(streamId), message)).seq, streamId, createdAt)
      }
      const stored = replaying.then(store).catch(error => {
        opened = undefined
        // It may have expired since the last message.
        if (error.code !== "session_not_found") throw error
        return store()
      })
      storing.add(stored)
      return stored.finally(() => storing.delete(stored))
    },

    /** @param {string} eventId */
    async getStreamIdForEventId(eventId) {
      return place(eventId)?.stream
    },

    /**
     * @param {string} lastEventId
     * @param {{ send: (eventId: string, message: any) => Promise<void> }} client
     */
    async replayEventsAfter(lastEventId, { send }) {
      const last = place(lastEventId)
      if (!last) return ""
      const session = starcite.session(id)
      await ownership.check(session, sessionId)
      const replayed = Promise.allSettled([replaying, ...storing]).then(async () => {
        for (let cursor = /** @type {number | null} */ (last.seq); cursor !== null;) {
          const page = await session.events({
            cursor,
            types: [typeOf(last.stream)],
            createdAt: last.createdAt,
          })
          last.createdAt = page.created_at
          for (const { seq, payload } of page.events) {
            // A stream begins with an empty message, which only has an id.
            if ("jsonrpc" in payload) await send(idOf(seq, last.stream, page.created_at), payload)
          }
          cursor = page.next_cursor
        }
      })
      replaying = replayed.catch(() => {})
      await replayed
      return last.stream
    },
  }
}
