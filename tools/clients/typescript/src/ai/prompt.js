/**
 * Prepares stored messages for the model. A provider forgets a response that it did not finish, and
 * refuses every request that refers to one of its items.
 *
 * @import { UIMessage, UIMessageChunk } from "ai"
 * @import { Entry } from "./entries.js"
 */
import { getToolName, isToolUIPart } from "ai"

/** The parts that only the provider's finished response makes valid. */
const DROPPED_TYPES = ["reasoning", "reasoning-file", "custom"]
const METADATA_NAMES = ["providerMetadata", "callProviderMetadata", "resultProviderMetadata"]
/** The result of a provider's tool can be an image, which as text would fill the context. */
const CALL_LENGTH_MAX = 20_000

/** A step's number counts the `step-start` parts up to it. @param {UIMessage} message */
const lastStepOf = ({ parts }) => parts.filter(({ type }) => type === "step-start").length

/**
 * The unfinished steps of a stored message. Version 0.4.0 recorded none, and left only the status.
 * @param {Pick<Entry, "message" | "details" | "unfinishedSteps">} entry
 */
export function unfinishedStepsOf({ message, details, unfinishedSteps }) {
  return unfinishedSteps ?? (details.status === "done" ? undefined : [lastStepOf(message)])
}

/**
 * The unfinished steps of an answer whose run has ended.
 * @param {Pick<Entry, "message" | "unfinishedSteps">} start @param {UIMessageChunk[]} chunks
 * @param {boolean} isDone
 */
export function findUnfinishedSteps({ message, unfinishedSteps }, chunks, isDone) {
  let [step, isOpen, openParts] = [lastStepOf(message), false, 0]
  // The AI SDK omits a last step without parts, so the next step gets its number.
  const steps = new Set(unfinishedSteps?.filter(number => number <= step))
  for (const chunk of chunks) {
    const { type } = chunk
    if (type === "start-step") step++
    if (type === "start-step" || type.endsWith("-start")) isOpen = true
    if (type === "text-start" || type === "reasoning-start") openParts++
    if (type === "text-end" || type === "reasoning-end") openParts--
    if (type === "reset-step") openParts = 0
    // The AI SDK sends `finish-step` after a provider's error too.
    if (isFailure(chunk) && (isOpen || type === "finish")) steps.add(step)
    if (type === "finish-step") isOpen = false
  }
  if ((isOpen && !isDone) || 0 < openParts) steps.add(step)
  return isDone && steps.size === 0 ? undefined : [...steps]
}

/** @param {UIMessageChunk} chunk */
export function isFailure(chunk) {
  return chunk.type === "error" || (chunk.type === "finish" && chunk.finishReason === "error")
}

/**
 * The message without the item ids, the reasoning and the empty parts of its unfinished steps.
 * @param {UIMessage} message @param {number[]} [unfinishedSteps] @returns {UIMessage}
 */
export function forPrompt(message, unfinishedSteps = []) {
  let step = 0
  const parts = message.parts.flatMap(part => {
    if (part.type === "step-start") step++
    if (!unfinishedSteps.includes(step)) return [part]
    if (DROPPED_TYPES.includes(part.type) || (part.type === "text" && !part.text.trim())) return []
    return [isToolUIPart(part) && part.providerExecuted ? asText(part) : withoutItemIds(part)]
  })
  return { ...message, parts: parts.every(({ type }) => type === "step-start") ? [] : parts }
}

/** Other metadata stays, because Gemini needs the signature of a tool call. @param {any} part */
function withoutItemIds(part) {
  const result = { ...part }
  for (const name of METADATA_NAMES.filter(name => part[name])) {
    result[name] = structuredClone(part[name])
    for (const metadata of Object.values(result[name])) delete metadata?.itemId
  }
  return result
}

/** The id of a call that the provider executed is itself an item id. @param {any} part */
function asText(part) {
  const call = JSON.stringify({ input: part.input, output: part.output, error: part.errorText })
  const start = call.slice(0, CALL_LENGTH_MAX).replace(/[\ud800-\udbff]$/, "")
  const text = `Called the tool ${getToolName(part)}: ${start}${start === call ? "" : " (truncated)"}`
  return { type: "text", text }
}
