/**
 * What the package `resumable-stream` offers, with Starcite in the place of Redis: an answer of a model goes on when its
 * reader has left, and can be read again from its beginning.
 *
 * @import { OwnerOption } from "./owner.js"
 * @import { Starcite } from "../../starcite.js"
 */
import { ownerOf } from "./owner.js"
import { isRunEvent } from "../../starcite.js"

const DAY_SECONDS = 86_400

/**
 * @param {Starcite} starcite
 * @param {object} [options]
 * @param {((promise: Promise<unknown>) => void) | null | undefined} [options.waitUntil] keeps the program alive until a stream has ended
 * @param {string | undefined} [options.keyPrefix] a stream is the session with this before its id
 * @param {OwnerOption<string> | undefined} [options.owner] a function gets the stream's id
 */
export function createResumableStreamContext(
  starcite,
  { waitUntil, keyPrefix = "resumable-stream", owner } = {},
) {
  /** @param {string} streamId */
  const idOf = streamId => `${keyPrefix}:${streamId}`

  /** @param {string} streamId @returns {Promise<null | true | "DONE">} */
  async function hasExistingStream(streamId) {
    try {
      const { run, last_seq } = await starcite.session(idOf(streamId)).get()
      // Its first event is that of the run, which follows at once.
      return run || last_seq === 0 ? true : "DONE"
    } catch (/** @type {any} */ error) {
      if (error.code === "session_not_found") return null
      throw error
    }
  }

  /** @param {string} streamId @param {number} [skipCharacters] @returns {Promise<ReadableStream<string> | null | undefined>} */
  async function resumeExistingStream(streamId, skipCharacters = 0) {
    const state = await hasExistingStream(streamId)
    if (state !== true) return state === null ? undefined : null
    const reader = new AbortController()
    const session = starcite.session(idOf(streamId))
    const { run, created_at: createdAt } = await session.get()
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
          return controller.close()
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
      owner: await ownerOf(owner, streamId),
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
          owner: await ownerOf(owner, streamId),
        })
      } catch (/** @type {any} */ error) {
        if (error.code !== "session_exists") throw error
        return (await resumeExistingStream(streamId, skipCharacters)) ?? null
      }
      return createNewResumableStream(streamId, makeStream)
    },
  }
}
