/**
 * Tells which tool calls of an answer wait for a page, and what a page must send for them.
 *
 * @import { DynamicToolUIPart, ToolUIPart, UIMessage } from "ai"
 * @import { Transcript } from "./transcript.js"
 */
import {
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses as hasApprovals,
  lastAssistantMessageIsCompleteWithToolCalls as hasOutputs,
} from "ai"
import { PENDING_STATES, withToolResponses } from "./messages.js"
import { OpenCalls } from "./outputs.js"

/** @typedef {ToolUIPart | DynamicToolUIPart} Call */

/** @param {UIMessage | undefined} message @returns {Call[]} */
const callsOf = message => message?.parts.filter(isToolUIPart) ?? []

/**
 * Some providers reuse their ids in each step. A call that begins to need an approval gets a new key.
 * @param {UIMessage | undefined} message @param {(call: Call) => boolean} isWanted
 */
function keysOf(message, isWanted) {
  return callsOf(message).flatMap((call, position) =>
    isWanted(call) ? [`${message?.id} ${position} ${call.approval?.id}`] : [],
  )
}

/** The calls that a new message would deny or interrupt. @param {UIMessage | undefined} answer */
export function openCallKeys(answer) {
  return keysOf(answer, ({ state, providerExecuted }) =>
    state === "input-available" ? !providerExecuted : PENDING_STATES.includes(state),
  )
}

/** @param {UIMessage} message */
export const failedCallKeys = message => keysOf(message, ({ state }) => state === "output-error")

/** @param {UIMessage} message */
export const outputCallKeys = message =>
  keysOf(message, ({ state }) => state === "output-available")

/** The calls of the last answer in a page's list. @param {UIMessage[]} shown */
export function shownCallKeys(shown) {
  const answer = shown.findLast(({ role }) => role === "assistant")
  return keysOf(answer, ({ state }) => state !== "input-streaming")
}

/** Whether the last step has calls, and each has its response. @param {UIMessage | undefined} answer */
export function isAnswered(answer) {
  const state = { messages: answer ? [answer] : [] }
  return hasApprovals(state) || hasOutputs(state)
}

/**
 * Whether a page's copy of the newest answer has a response that is not stored, and lacks none.
 * @param {UIMessage} copy @param {Transcript} transcript
 */
export function hasUnsentResponses(copy, { entries, activeAnswer, cursor }) {
  if (activeAnswer || !isAnswered(copy)) return false
  // A page can show the history from its server before the first load. The route compares then.
  if (cursor === 0) return true
  const stored = entries.at(-1)?.message
  return stored !== undefined && withToolResponses(stored, copy) !== stored
}

/**
 * A page's copy of an answer for the route, which has the content and takes only new responses.
 * Every call keeps its id and position, because the route matches them by both.
 * @param {UIMessage} copy @param {Transcript} transcript @returns {UIMessage}
 */
export function responsesOf(copy, { entries, activeAnswer, cursor }) {
  const newest = entries.at(-1)?.message
  const stored = newest?.id === copy.id ? callsOf(newest) : []
  const streamed = new OpenCalls()
  for (const chunk of activeAnswer?.chunks ?? []) streamed.note(chunk)

  const calls = callsOf(copy).map((call, position) => {
    const isOpen = stored[position]
      ? PENDING_STATES.includes(stored[position].state)
      : streamed.has(call.toolCallId)
    return reduceCall(call, isOpen || cursor === 0)
  })
  return { id: copy.id, role: copy.role, parts: [{ type: "step-start" }, ...calls] }
}

/**
 * A page's copy of an answer, without the responses that an earlier copy had.
 * @param {UIMessage | undefined} copy @param {UIMessage | undefined} earlier
 */
export function withoutResponses(copy, earlier) {
  if (!copy || copy.id !== earlier?.id) return copy
  const count = callsOf(earlier).length
  const parts = callsOf(copy).map((call, position) =>
    position < count ? reduceCall(call, false) : call,
  )
  return { ...copy, parts }
}

/** The least that the AI SDK accepts as a call. @param {any} call @param {boolean} isOpen @returns {Call} */
function reduceCall({ type, toolName, toolCallId, state, approval, output, errorText }, isOpen) {
  const name = { type, toolName, toolCallId }
  const hasResponse = ["approval-responded", "output-available", "output-error"].includes(state)
  if (!isOpen || !hasResponse) return { ...name, state: "input-streaming" }
  const decision = approval && {
    id: approval.id,
    approved: approval.approved,
    reason: approval.reason,
  }
  return { ...name, state, input: {}, approval: decision, output, errorText }
}
