/**
 * A `ResumableStreamStore` of `assistant-stream`, the package beneath assistant-ui, that keeps streams in Starcite. A stream is
 * a session, and its producer a run, whose number is the lease.
 * @import { ResumableStreamStore } from "assistant-stream/resumable"
 * @import { OwnerOptions } from "./owner.js"
 * @import { Run, Session, Starcite } from "../../starcite.js"
 */
import { ResumableStreamError } from "assistant-stream/resumable"
import { Ownership } from "./owner.js"
import { isRunEvent } from "../../starcite.js"

/**
 * @param {Starcite} starcite
 * @param {{ prefix?: string | undefined } & OwnerOptions<string>} [options] a stream is the session with `prefix` before its id
 * @returns {ResumableStreamStore}
 */
export function createResumableStreamStore(
  starcite,
  { prefix = "assistant-stream:", ...owners } = {},
) {
  const ownership = new Ownership(starcite, owners)
  /** The producers that work here, by stream and by lease. @type {Map<string, Run>} */
  const runs = new Map()
  /** @param {string} streamId */
  const session = streamId => starcite.session(prefix + streamId)

  /** @type {NonNullable<ResumableStreamStore["acquireLease"]>} */
  const acquireLease = async (streamId, { ttlMs = 86_400_000 } = {}) => {
    try {
      const ttlSeconds = Math.ceil(ttlMs / 1000)
      const made = await starcite.create({
        id: prefix + streamId,
        ttlSeconds,
        ...(await ownership.ofNew(streamId)),
      })
      const run = await made.begin()
      const token = String(run.id)
      runs.set(streamId, run).set(token, run)
      return { role: "producer", lease: { token } }
    } catch (/** @type {any} */ error) {
      if (!["session_exists", "run_active"].includes(error.code)) throw error
      await ownership.check(session(streamId), streamId)
      return { role: "consumer" }
    }
  }

  /** @type {ResumableStreamStore["status"]} */
  const status = async streamId => {
    try {
      const {
        run,
        last_seq,
        created_at: createdAt,
      } = await ownership.get(session(streamId), streamId)
      // Its first event is that of the run, which follows at once.
      if (run || last_seq === 0) return "streaming"
      for (let before = /** @type {number | null} */ (last_seq + 1); before !== null;) {
        const page = await session(streamId).events({
          before,
          limit: 1,
          types: ["run.started", "run.ended"],
          createdAt,
        })
        const newest = page.events.find(isRunEvent)
        if (newest) return newest.payload.status === "done" ? "done" : "error"
        before = page.previous_cursor
      }
      return "error"
    } catch (/** @type {any} */ error) {
      if (error.code === "session_not_found") return "missing"
      throw error
    }
  }

  return {
    acquire: async (streamId, options) => (await acquireLease(streamId, options)).role,
    acquireLease,
    status,

    async append(streamId, chunk, lease) {
      const run = runs.get(lease?.token ?? streamId)
      const base64 = btoa(Array.from(chunk, byte => String.fromCharCode(byte)).join(""))
      try {
        if (!run) throw new ResumableStreamError("missing", `No producer of ${streamId} works here`)
        await run.append("chunk", { base64 })
      } catch (/** @type {any} */ error) {
        if (!["run_ended", "session_not_found"].includes(error.code)) throw error
        throw new ResumableStreamError("missing", `${streamId} has another producer, or none`)
      }
    },

    async finalize(streamId, status, error, lease) {
      const token = lease?.token ?? streamId
      const run = runs.get(token)
      if (!run) return false
      for (const [key, other] of runs) if (other === run) runs.delete(key)
      try {
        await run.end({
          status: status === "done" ? "done" : "failed",
          reason: error?.slice(0, 300) || undefined,
        })
        return true
      } catch (/** @type {any} */ error) {
        if (["run_ended", "session_not_found"].includes(error.code)) return false
        throw error
      }
    },

    async *read(streamId, cursor, signal) {
      try {
        // A cursor is a seq, and after `@` the life of the stream's id.
        const [seq, life] = cursor.split("@")
        const { run, last_seq, forked_from, created_at } = await ownership.get(
          session(streamId),
          streamId,
          signal,
        )
        const createdAt = life ?? created_at
        const wanted = { cursor: Number(seq), types: ["chunk", "run.ended"], createdAt, signal }
        // A run that a fork cut through has ended, and no event will say so.
        const isComplete = forked_from && !run && 0 < last_seq
        for await (const event of isComplete
          ? stored(session(streamId), wanted)
          : session(streamId).follow(wanted)) {
          const { seq, type, payload } = event
          if (type === "chunk") {
            const chunk = Uint8Array.from(atob(String(payload.base64)), byte => byte.charCodeAt(0))
            yield { cursor: `${seq}@${createdAt}`, chunk }
          } else if (isRunEvent(event)) {
            if (payload.status === "done") return
            throw new Error(String(payload.reason ?? `The stream was ended as ${payload.status}`))
          }
        }
        if (isComplete) throw new Error("The stream was ended by a fork")
      } catch (/** @type {any} */ error) {
        // Readers of a deleted stream just end.
        if (!signal.aborted && error.code !== "session_deleted") throw error
      }
    },

    async delete(streamId) {
      if (!(await ownership.check(session(streamId), streamId))) return
      await session(streamId)
        .delete()
        .catch(error => {
          if (error.code !== "session_not_found") throw error
        })
    },
  }
}

/**
 * The events after a cursor that a session has now.
 * @param {Session} session @param {import("../core/options.js").FollowOptions} wanted
 */
async function* stored(session, wanted) {
  for (let cursor = wanted.cursor; cursor !== undefined;) {
    const page = await session.events({ ...wanted, cursor })
    yield* page.events
    cursor = page.next_cursor ?? undefined
  }
}
