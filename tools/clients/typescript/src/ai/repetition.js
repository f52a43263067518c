/**
 * Finds what an earlier copy of a request has done, even if the chat no longer shows it. An edit, a
 * regeneration or a redaction may have removed its message since.
 *
 * @import { UIMessage } from "ai"
 * @import { Session } from "../../starcite.js"
 */
import { MESSAGE_TYPE, REDACTED_TYPE, readEvents } from "./entries.js"
import { hasSameParts } from "./messages.js"
import { isRunEvent } from "../../starcite.js"

const TYPES = [MESSAGE_TYPE, REDACTED_TYPE, "run.started", "run.ended"]
/** The events of one page in the search. */
const SEARCH_EVENTS = 1000

/**
 * @typedef {object} Copy
 * @property {{ answer: string, request?: string }} metadata of its run. Copies differ in `answer`.
 * @property {UIMessage} [question] matches the message of any request, such as a retry's first try
 * @property {number} cursor a seq before the first copy arrived
 */

/**
 * Whether another copy has stored its messages, or has only begun a run.
 * @param {Session} session @param {Copy} copy @param {string | undefined} createdAt
 * @returns {Promise<"stored" | "begun" | undefined>}
 */
export async function findEarlierCopy(session, { metadata, question, cursor }, createdAt) {
  const wanted = { cursor, createdAt, types: TYPES, limit: SEARCH_EVENTS }
  let hasBegun = false
  /** The active run, if another copy has begun it. @type {number | undefined} */ let run
  for await (const event of readEvents(session, wanted)) {
    const { type, payload } = event
    if (type === MESSAGE_TYPE) {
      if (run && event.metadata?.starcite_run === run) return "stored"
      const isNamed = question && payload.message?.id === question.id
      if (isNamed && hasSameParts(payload.message, question)) return "stored"
    } else if (type === REDACTED_TYPE) {
      if (run) return "stored"
    } else if (isRunEvent(event)) {
      const { request, answer } = event.metadata ?? {}
      const isCopy = request && request === metadata.request && answer !== metadata.answer
      run = type === "run.started" && isCopy ? event.payload.run : undefined
      hasBegun ||= run !== undefined
    }
  }
  return hasBegun ? "begun" : undefined
}
