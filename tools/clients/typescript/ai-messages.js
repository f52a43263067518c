/**
 * Computes new versions of the AI SDK's messages. No function changes its arguments.
 *
 * @import { UIMessage, UIMessageChunk } from "ai"
 */
import { isToolUIPart, readUIMessageStream } from "ai"

/** The states of a tool call that still waits for a decision or an output. */
const PENDING_STATES = ["input-available", "approval-requested", "approval-responded"]

/**
 * The message that `useChat` shows after it has received the chunks.
 * @param {UIMessage} message @param {UIMessageChunk[]} chunks @returns {Promise<UIMessage>}
 */
export async function withChunks(message, chunks) {
  const stream = new ReadableStream({
    start(controller) {
      for (const chunk of joinDeltas(chunks)) controller.enqueue(structuredClone(chunk))
      controller.close()
    },
  })
  const versions = readUIMessageStream({ message: structuredClone(message), stream })
  for await (const version of versions) message = version
  return message
}

/**
 * The AI SDK copies the message after each chunk, so fewer chunks are cheaper.
 * @param {UIMessageChunk[]} chunks
 */
function joinDeltas(chunks) {
  /** @type {any[]} */ const joined = []
  for (const chunk of /** @type {any[]} */ (chunks)) {
    const [text, id] =
      chunk.type === "tool-input-delta" ? ["inputTextDelta", "toolCallId"] : ["delta", "id"]
    const last = joined.at(-1)
    if (chunk.type.endsWith("-delta") && last?.type === chunk.type && last[id] === chunk[id]) {
      last[text] += chunk[text]
      last.providerMetadata = chunk.providerMetadata ?? last.providerMetadata
    } else joined.push({ ...chunk })
  }
  return joined
}

/**
 * The stored message with the approvals and tool outputs that a page has added to its copy. Nothing
 * else is taken from the copy, so a page cannot change the input of a call that it approves.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 * @returns {UIMessage} `stored` itself if the copy adds nothing
 */
export function withToolResponses(stored, copy) {
  if (copy?.id !== stored.id) return stored
  // Calls are matched by position, because some providers reuse their ids in each step.
  const calls = copy.parts.filter(isToolUIPart).values()
  return mapParts(stored, part => {
    if (!isToolUIPart(part)) return part
    const call = calls.next().value
    const isPending = call?.toolCallId === part.toolCallId && PENDING_STATES.includes(part.state)
    return isPending ? withOutput(withDecision(part, call), call) : part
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
    const errorText = "The tool call was interrupted."
    return { ...part, ...removed, state: "output-error", input: part.input ?? {}, errorText }
  })
}

/** @param {UIMessage} message @param {(part: any) => any} change @returns {UIMessage} */
function mapParts(message, change) {
  const parts = message.parts.map(change)
  const isSame = parts.every((part, index) => part === message.parts[index])
  return isSame ? message : { ...message, parts }
}
