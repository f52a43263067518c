/**
 * Checks the AI SDK's messages, and computes new versions. No function changes its arguments.
 *
 * @import { UIMessage, UIMessageChunk } from "ai"
 */
import { isToolUIPart, readUIMessageStream, safeValidateUIMessages } from "ai"
import { compact } from "./chunks.js"

/** The states of a tool call that still waits for a decision or an output. */
export const PENDING_STATES = ["input-available", "approval-requested", "approval-responded"]
/** A model that takes such a call for a failure would repeat it. */
const OUTCOME_UNKNOWN =
  "The tool call was interrupted, and its outcome is unknown. It may have taken effect, " +
  "so check before you repeat it."

/** A value as its readers get it. @template T @param {T} value @returns {T} */
export const asJson = value => JSON.parse(JSON.stringify(value))

/** @param {UIMessage} one @param {UIMessage} other */
export const hasSameParts = (one, other) =>
  JSON.stringify(one.parts) === JSON.stringify(other.parts)

/** Why the values are not UI messages, if so. @param {unknown[]} messages */
export async function findDefect(messages) {
  const checked = await safeValidateUIMessages({ messages })
  if (checked.success) return undefined
  const [issue] = /** @type {any} */ (checked.error.cause)?.issues ?? []
  return issue ? `${issue.message}, at [${issue.path.join(", ")}]` : checked.error.message
}

/**
 * The message that `useChat` shows after it has received the chunks.
 * @param {UIMessage} message @param {UIMessageChunk[]} chunks @returns {Promise<UIMessage>}
 */
export async function withChunks(message, chunks) {
  const stream = new ReadableStream({
    start(controller) {
      // The AI SDK copies the message after each chunk, so fewer chunks are cheaper.
      for (const chunk of compact(chunks)) controller.enqueue(structuredClone(chunk))
      controller.close()
    },
  })
  const versions = readUIMessageStream({ message: structuredClone(message), stream })
  for await (const version of versions) message = version
  return message
}

/** Whether a tool call needs a page's output. @param {UIMessage} message */
export function awaitsOutput({ parts }) {
  return parts.filter(isToolUIPart).some(({ state, approval, providerExecuted }) => {
    const isDue =
      state === "input-available" || (state === "approval-responded" && approval.approved)
    return isDue && !providerExecuted
  })
}

/**
 * The stored message with the approvals and tool outputs that a page has added to its copy. Nothing
 * else is taken from the copy, so a page cannot change the input of a call that it approves.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 * @returns {UIMessage} `stored` itself if the copy adds nothing
 */
export function withToolResponses(stored, copy) {
  return mapPendingCalls(stored, copy, (part, call) => withOutput(withDecision(part, call), call))
}

/**
 * Like `withToolResponses`, but without the outputs.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 */
export function withDecisions(stored, copy) {
  return mapPendingCalls(stored, copy, withDecision)
}

/**
 * Whether a stored message has decisions that wait only for the outputs in a page's copy.
 * @param {UIMessage} stored @param {UIMessage} copy the result of `withToolResponses`
 */
export function completesDecisions(stored, copy) {
  /** @type {(message: UIMessage, ...states: string[]) => boolean} */
  const has = ({ parts }, ...states) =>
    parts.some(it => isToolUIPart(it) && states.includes(it.state))
  const isComplete = copy !== stored && !has(copy, "input-available", "approval-requested")
  return isComplete && has(stored, "approval-responded")
}

/**
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 * @param {(part: any, call: any) => any} change
 */
function mapPendingCalls(stored, copy, change) {
  if (copy?.id !== stored.id) return stored
  // Calls are matched by position, because some providers reuse their ids in each step.
  const calls = copy.parts.filter(isToolUIPart).values()
  return mapParts(stored, part => {
    if (!isToolUIPart(part)) return part
    const call = calls.next().value
    const isPending = call?.toolCallId === part.toolCallId && PENDING_STATES.includes(part.state)
    return isPending ? change(part, call) : part
  })
}

/** @param {any} part @param {any} call the page's copy of the part */
function withDecision(part, { approval }) {
  const isDecided = approval?.id === part.approval?.id && typeof approval?.approved === "boolean"
  if (part.state !== "approval-requested" || !isDecided) return part
  const decision = { approved: approval.approved, reason: approval.reason }
  return { ...part, state: "approval-responded", approval: { ...part.approval, ...decision } }
}

/** @param {any} part @param {any} call the page's copy of the part */
function withOutput(part, { state, output, errorText }) {
  if (part.providerExecuted || part.approval?.approved === false) return part
  const approval = part.approval?.approved ? part.approval : undefined
  if (state === "output-available") return { ...part, state, output, approval }
  return state === "output-error" ? { ...part, state, errorText, approval } : part
}

/**
 * Ends the open parts of an answer that will not continue. The AI SDK rejects a history with a tool
 * call that has no result, so one such call would make every later request fail.
 * @param {UIMessage} message @returns {UIMessage} `message` itself if no part is open
 */
export function settled(message) {
  return mapParts(message, part => {
    if (part.state === "streaming") return { ...part, state: "done" }
    const isOpen = part.preliminary || ["input-streaming", ...PENDING_STATES].includes(part.state)
    if (!isToolUIPart(part) || !isOpen) return part
    if (part.approval && !part.approval.approved) {
      return { ...part, state: "output-denied", approval: { ...part.approval, approved: false } }
    }
    const removed = { output: undefined, preliminary: undefined, rawInput: undefined }
    const hasStarted = part.state !== "input-streaming"
    const errorText = hasStarted ? OUTCOME_UNKNOWN : "The tool call was interrupted."
    return { ...part, ...removed, state: "output-error", input: part.input ?? {}, errorText }
  })
}

/** @param {UIMessage} message @param {(part: any) => any} change @returns {UIMessage} */
function mapParts(message, change) {
  const parts = message.parts.map(change)
  const isSame = parts.every((part, index) => part === message.parts[index])
  return isSame ? message : { ...message, parts }
}
