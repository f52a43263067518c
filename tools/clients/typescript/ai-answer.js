/**
 * Writes the output of the application's function into a run.
 *
 * @import { TextStreamPart, UIMessageChunk } from "ai"
 * @import { Usage } from "./ai-entries.js"
 * @import { Output, Turn } from "./ai-route.js"
 * @import { Started } from "./ai-turn.js"
 */
import { toUIMessageStream } from "ai"
import { CHUNK_TYPE, MESSAGE_TYPE } from "./ai-entries.js"
import { asJson, settled, withChunks } from "./ai-messages.js"
import { endOnError, isReplaced } from "./ai-turn.js"

/**
 * Appends the chunks and then the whole message, and ends the run.
 * @param {Started} started
 * @param {(turn: Pick<Turn, "abortSignal" | "addUsage">) => Output | PromiseLike<Output>} generate
 * @param {(error: unknown) => void} onError
 */
export async function writeAnswer({ run, start }, generate, onError) {
  /** @type {UIMessageChunk[]} */ const chunks = []
  let { usage } = start
  const addUsage = (/** @type {Usage} */ added) => void (usage = sum(usage, added))
  const failure = new AbortController()
  const abortSignal = AbortSignal.any([run.signal, failure.signal])
  const record = new TransformStream({
    transform(chunk, controller) {
      if (abortSignal.aborted) return
      // The stream may bring an id of its own, but the message is already stored under ours.
      chunks.push(asJson(chunk.type === "start" ? { ...chunk, messageId: start.message.id } : chunk))
      controller.enqueue(chunks.at(-1))
    },
  })
  try {
    const output = await generate({ abortSignal, addUsage })
    const stream = "stream" in output ? toChunks(output.stream, addUsage) : output
    await run.pipe(stream.pipeThrough(record), { type: CHUNK_TYPE })
  } catch (error) {
    failure.abort(error)
    if (!run.isStopped && !isReplaced(error)) onError(error)
  }
  const hasFailed = failure.signal.aborted || chunks.some(({ type }) => type === "error")
  const isAborted = run.isStopped || chunks.some(({ type }) => type === "abort")
  const status = isAborted ? "stopped" : hasFailed ? "failed" : "done"
  try {
    await endOnError(run, async () => {
      const whole = await withChunks(start.message, chunks)
      const message = status === "done" ? whole : settled(whole)
      await run.append(MESSAGE_TYPE, { ...start, message, status, usage })
    })
    await run.end({ status })
  } catch (error) {
    if (!isReplaced(error)) throw error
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
    else if (value && typeof value === "object" && name !== "raw") result[name] = sum(result[name], value)
  }
  return result
}
