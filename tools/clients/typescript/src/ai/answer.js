/**
 * Writes the output of the application's function into a run.
 *
 * @import { TextStreamPart, UIMessageChunk } from "ai"
 * @import { Usage } from "./entries.js"
 * @import { Output, Turn } from "./route.js"
 * @import { Started } from "./turn.js"
 * @import { BatchEvent } from "../core/options.js"
 * @import { Run } from "../../starcite.js"
 */
import { toUIMessageStream } from "ai"
import { WrittenChunks, hasContent } from "./chunks.js"
import { CHUNK_TYPE, MESSAGE_TYPE } from "./entries.js"
import { spanAfter } from "./history.js"
import { asJson, settled, withChunks } from "./messages.js"
import { findUnfinishedSteps, isFailure } from "./prompt.js"
import { endOnError, isReplaced } from "./turn.js"
import { StarciteError } from "../../starcite.js"

/** @typedef {() => Promise<UIMessageChunk | undefined>} NextChunk */

/**
 * Appends the chunks and then the whole message, and ends the run.
 * @param {Started} started
 * @param {(turn: Pick<Turn, "abortSignal" | "addUsage">) => Output | PromiseLike<Output>} generate
 * @param {(error: unknown) => void} onError
 */
export async function writeAnswer({ run, answerId, stored }, generate, onError) {
  const written = new WrittenChunks()
  /** The chunks that wait for the start of a regeneration. @type {UIMessageChunk[]} */ let held =
    []
  /** @type {string | undefined} */ let reason
  let usage = typeof stored === "function" ? undefined : stored.start.usage
  const addUsage = (/** @type {Usage} */ added) => void (usage = sum(usage, added))
  const failure = new AbortController()
  const abortSignal = AbortSignal.any([run.signal, failure.signal])
  try {
    const output = await generate({ abortSignal, addUsage })
    const stream = "stream" in output ? toChunks(output.stream, addUsage) : output
    const next = readChunks(stream, answerId, abortSignal)
    if (typeof stored === "function") {
      held = await readUntilContent(next)
      if (held.some(hasContent)) stored = await stored()
      else {
        for (const chunk of held) if (chunk.type === "error") await run.append(CHUNK_TYPE, chunk)
      }
    }
    if (typeof stored !== "function") {
      await writeChunks(run, stored.seq, written, async () => held.shift() ?? next())
    }
  } catch (error) {
    failure.abort(error)
    if (error instanceof StarciteError) reason = error.code
    if (!run.isStopped && !isReplaced(error) && reason !== "chat_changed") onError(error)
  }
  const chunks = [...written.chunks, ...held]
  const hasFailed = failure.signal.aborted || chunks.some(isFailure)
  const isAborted = run.isStopped || chunks.some(({ type }) => type === "abort")
  const status = isAborted ? "stopped" : hasFailed ? "failed" : "done"
  try {
    if (typeof stored === "function") return await run.end({ status, reason })
    const { start, seq } = stored
    await endOnError(run, async () => {
      const whole = await withChunks(start.message, chunks)
      const message = status === "done" ? whole : settled(whole)
      const unfinishedSteps = findUnfinishedSteps(start, chunks, status === "done")
      const place = { firstSeq: start.firstSeq ?? seq, span: spanAfter(start) }
      await run.append(MESSAGE_TYPE, {
        ...start,
        ...place,
        message,
        status,
        usage,
        unfinishedSteps,
      })
    })
    await run.end({ status })
  } catch (error) {
    if (!isReplaced(error)) throw error
  }
}

/**
 * @param {ReadableStream<UIMessageChunk>} stream @param {string} messageId @param {AbortSignal} signal
 * @returns {NextChunk}
 */
function readChunks(stream, messageId, signal) {
  const reader = stream.getReader()
  // This also ends the wait for a model that ignores the signal.
  const cancel = () => void reader.cancel().catch(() => {})
  if (signal.aborted) cancel()
  else signal.addEventListener("abort", cancel)
  // Node keeps a combined signal alive while it has a listener.
  const release = () => signal.removeEventListener("abort", cancel)
  reader.closed.then(release, release)
  return async () => {
    const { done, value: chunk } = await reader.read()
    signal.throwIfAborted()
    // The stream may bring an id of its own, but the message is stored under ours.
    return done ? undefined : asJson(chunk.type === "start" ? { ...chunk, messageId } : chunk)
  }
}

/** @param {NextChunk} next */
async function readUntilContent(next) {
  const chunks = []
  for (let chunk; (chunk = await next());) {
    chunks.push(chunk)
    if (hasContent(chunk)) break
  }
  return chunks
}

/** @param {Run} run @param {number} startSeq @param {WrittenChunks} written @param {NextChunk} next */
async function writeChunks(run, startSeq, written, next) {
  /** The events that end one call of `pipe`. @type {BatchEvent[] | undefined} */ let batch
  async function* untilBatch() {
    for (let chunk; !batch && (chunk = await next());) {
      written.add(chunk)
      // `pipe` would throw at an error, but further chunks can follow it.
      if (chunk.type === "error") batch = [{ type: CHUNK_TYPE, payload: chunk }]
      else {
        yield chunk
        batch = written.takeSnapshot(startSeq)
      }
    }
  }
  for (; ; batch = undefined) {
    await run.pipe(untilBatch(), { type: CHUNK_TYPE })
    if (!batch || run.isStopped) return
    await run.appendBatch(batch)
  }
}

/**
 * The UI message chunks of `streamText`. They have no usage, so this reports that of each step.
 * @param {ReadableStream<TextStreamPart<any>>} stream @param {(usage: Usage) => void} addUsage
 */
function toChunks(stream, addUsage) {
  return toUIMessageStream({
    stream,
    messageMetadata({ part }) {
      if (part.type === "finish-step") addUsage(part.usage)
    },
  })
}

/**
 * Adds token counts by their names. The provider's `raw` form need not consist of counts.
 * @param {Record<string, any> | undefined} total @param {object} added
 */
function sum(total, added) {
  const result = { ...total }
  for (const [name, value] of Object.entries(added)) {
    if (Number.isFinite(value)) result[name] = (result[name] ?? 0) + value
    else if (value && typeof value === "object" && name !== "raw") {
      result[name] = sum(result[name], value)
    }
  }
  return result
}
