/**
 * Gives the AI SDK the answer of a request, from the page's transcript.
 *
 * @import { UIMessageChunk } from "ai"
 * @import { Accepted } from "./post.js"
 * @import { ChatRequest } from "./request.js"
 * @import { ChatTail } from "./tail.js"
 * @import { Answer } from "./transcript.js"
 * @import { ChatView } from "./view.js"
 */
import { abortError, throwIfAborted } from "../core/signals.js"
import { OpenCalls } from "./outputs.js"
import { awaitSdk } from "./request.js"
import { StarciteError } from "../../starcite.js"

const [FAILED_TEXT, LOST_TEXT] = ["The answer failed.", "The route stopped writing the answer."]

/** @typedef {AsyncIterator<UIMessageChunk> | Iterator<UIMessageChunk>} Chunks */

/**
 * Waits until the transcript has what the route has accepted. For a regeneration, that is the
 * answer's first part or the end of its run.
 * @param {ChatTail} tail @param {Accepted} accepted @param {AbortSignal} signal
 * @param {string} request names the route in an error
 * @returns the request's answer, unless another request has superseded it
 */
export async function awaitAnswer(tail, { seq, run, isStarted }, signal, request) {
  if (run === undefined) {
    await tail.until(() => tail.transcript.newestSeq >= seq, signal)
    const { answer } = tail.transcript
    return isStarted && answer?.start.seq === seq ? answer : undefined
  }

  const isLater = (/** @type {{ seq: number } | undefined} */ event) => (event?.seq ?? 0) > seq
  await tail.until(
    () => [tail.transcript.answer?.start, tail.transcript.lastEnd].some(isLater),
    signal,
  )
  const { answer, lastEnd: end } = tail.transcript
  if (isLater(answer?.start)) return answer?.start.run === run ? answer : undefined
  if (end?.run !== run || end.reason === "takeover") return undefined
  if (end.status === "lost") throw new Error(LOST_TEXT)
  if (end.status !== "failed") return undefined
  if (!end.reason) throw new Error(end.errorText ?? FAILED_TEXT)
  throw new StarciteError(end.reason, `The answer failed with ${end.reason}`, request)
}

/**
 * @param {Answer} answer @param {ChatRequest} request @param {ChatTail} tail @param {ChatView} view
 * @returns {AsyncGenerator<UIMessageChunk, void, void>}
 */
export async function* chunksOf(answer, request, tail, view) {
  const { start, chunks } = answer
  const { signal } = request
  const calls = new OpenCalls()
  request.isRepaintDue = true
  for (let next = 0; !request.isReplaced;) {
    if (request.isRepaintDue) {
      request.isRepaintDue = false
      view.streamedSeq = start.seq
      // The AI SDK writes its whole copy of the answer into the chat at this chunk.
      yield { type: "start", messageId: start.message.id }
    } else if (next < chunks.length) {
      if (request.hasWaitingCalls && !calls.isEmpty) {
        await awaitSdk()
        yield* calls.takeResponses(view.find(start.message.id))
      }
      throwIfAborted(signal)
      calls.note(chunks[next])
      // The AI SDK keeps data chunks as parts, and changes them.
      yield structuredClone(chunks[next++])
    } else if (answer.end) break
    else {
      const hasNews = () => next < chunks.length || answer.end
      await tail.until(() => hasNews() || request.isRepaintDue || request.isReplaced, signal)
    }
  }

  // The answer may go on. After the reason "interrupted", the AI SDK would send no response to it.
  if (request.isReplaced) throw abortError("A newer request has replaced this one")
  view.streamedSeq = 0
  view.version = (answer.result ?? start).seq
  // A takeover after the whole answer has interrupted nothing, and its calls still take responses.
  if (answer.result?.details.status === "done" && answer.end?.reason === "takeover") return
  const { status = "stopped", reason } = answer.end ?? {}
  if (status === "stopped" || reason === "takeover") {
    // This reason keeps the AI SDK from continuing the answer automatically.
    yield { type: "finish", finishReason: "interrupted" }
  } else if (status === "failed") yield { type: "error", errorText: FAILED_TEXT }
  else if (status === "lost" && !answer.result) yield { type: "error", errorText: LOST_TEXT }
}

/**
 * Reads no chunk ahead, so the stream closes only when the AI SDK has taken its last chunk.
 * @param {Chunks} chunks @param {ChatRequest} request @param {() => void} onClose
 * @returns {ReadableStream<UIMessageChunk>}
 */
export function toStream(chunks, request, onClose) {
  /** @param {ReadableStreamDefaultController<UIMessageChunk>} controller */
  const pull = async controller => {
    try {
      const { done, value } = await chunks.next()
      // The AI SDK reads nothing after an error.
      if (done || value.type === "error") await request.endWaitingCalls()
      if (!done) return controller.enqueue(value)
      controller.close()
    } catch (error) {
      await request.endWaitingCalls()
      controller.error(error)
    }
    onClose()
  }
  const cancel = () => {
    void request.endWaitingCalls()
    onClose()
  }
  return new ReadableStream({ pull, cancel }, { highWaterMark: 0 })
}
