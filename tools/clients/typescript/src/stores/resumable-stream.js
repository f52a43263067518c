/**
 * What the package `resumable-stream` offers, with Starcite in the place of Redis: an answer of a model goes on when its
 * reader has left, and can be read again from its beginning.
 *
 * @import { OwnerOptions } from "./owner.js"
 * @import { SessionRecord, Starcite } from "../../starcite.js"
 */
import { Ownership } from "./owner.js"
import { ignoreGone } from "./sessions.js"
import { isRunEvent } from "../../starcite.js"

const DAY_SECONDS = 86_400

/**
 * @param {Starcite} starcite
 * @param {{ waitUntil?: ((promise: Promise<unknown>) => void) | null | undefined, keyPrefix?: string | undefined } & OwnerOptions<string>} [options]
 *   `waitUntil` keeps the program alive until a stream has ended. A stream is the session with `keyPrefix` before its id.
 */
export function createResumableStreamContext(
  starcite,
  { waitUntil, keyPrefix = "resumable-stream", ...owners } = {},
) {
  const ownership = new Ownership(starcite, owners)
  /** @param {string} streamId */
  const idOf = streamId => `${keyPrefix}:${streamId}`

  /** The record of a stream's session, if it has one. @param {string} streamId */
  const find = streamId =>
    ownership.get(starcite.session(idOf(streamId)), streamId).catch(ignoreGone)

  /** @param {string} streamId @returns {Promise<null | true | "DONE">} */
  async function hasExistingStream(streamId) {
    const record = await find(streamId)
    if (!record) return null
    return isLive(record) ? true : "DONE"
  }

  /** @param {string} streamId @param {number} [skipCharacters] @returns {Promise<ReadableStream<string> | null | undefined>} */
  async function resumeExistingStream(streamId, skipCharacters = 0) {
    const record = await find(streamId)
    if (!record) return undefined
    if (!isLive(record)) return null
    const reader = new AbortController()
    const session = starcite.session(record.id)
    const { run, created_at: createdAt } = record
    const types = ["token", "run.ended"]
    const events = session.follow({
      cursor: run?.seq,
      types,
      join: "text",
      createdAt,
      signal: reader.signal,
    })
    let left = skipCharacters
    return new ReadableStream({
      async pull(controller) {
        let next = await events.next()
        while (!next.done && next.value.type === "run.ended" && !isRunEvent(next.value)) {
          next = await events.next()
        }
        const { done, value } = next
        if (done || value.type === "run.ended") {
          await events.return()
          const status = done ? "closed" : value.payload.status
          if (status === "done") return controller.close()
          throw new Error(`The stream ${streamId} was ended as ${status}`)
        }
        const text = String(value.payload.text)
        controller.enqueue(text.slice(left))
        left = Math.max(0, left - text.length)
      },
      async cancel() {
        reader.abort()
        await events.return()
      },
    })
  }

  /** @param {string} streamId @param {() => ReadableStream<string>} makeStream @returns {Promise<ReadableStream<string> | null>} */
  async function createNewResumableStream(streamId, makeStream) {
    const session = await starcite.open(idOf(streamId), {
      ttlSeconds: DAY_SECONDS,
      ...(await ownership.of(streamId)),
    })
    const run = await session.begin({ takeover: true })
    /** The caller's, until it leaves. @type {ReadableStreamDefaultController<string> | undefined} */
    let caller
    const own = new ReadableStream({
      start: controller => void (caller = controller),
      cancel: () => void (caller = undefined),
    })
    /** @type {ReadableStream<string>} */ let made
    try {
      made = makeStream()
    } catch (error) {
      await run.end({ status: "failed" }).catch(() => {})
      throw error
    }
    const parts = made.pipeThrough(
      new TransformStream({
        transform(part, stored) {
          caller?.enqueue(part)
          stored.enqueue(part)
        },
      }),
    )
    const done = run.pipe(parts).then(
      () => (caller?.close(), run.end()),
      error => (caller?.error(error), run.end({ status: "failed" })),
    )
    waitUntil?.(done)
    done.catch(() => {})
    return own
  }

  return {
    hasExistingStream,
    resumeExistingStream,
    createNewResumableStream,
    /** @param {string} streamId @param {() => ReadableStream<string>} makeStream @param {number} [skipCharacters] */
    async resumableStream(streamId, makeStream, skipCharacters) {
      try {
        await starcite.create({
          id: idOf(streamId),
          ttlSeconds: DAY_SECONDS,
          ...(await ownership.ofNew(streamId)),
        })
      } catch (/** @type {any} */ error) {
        if (error.code !== "session_exists") throw error
        return (await resumeExistingStream(streamId, skipCharacters)) ?? null
      }
      return createNewResumableStream(streamId, makeStream)
    },
  }
}

/** A stream's first event is that of its run, which follows the creation at once. @param {SessionRecord} record */
function isLive({ run, last_seq }) {
  return Boolean(run) || last_seq === 0
}
