/**
 * The events of a chat, and what each says about its message.
 *
 * @import { LanguageModelUsage, UIMessage } from "ai"
 * @import { PageOptions } from "./options.js"
 * @import { Event, Session } from "./starcite.js"
 */
import { StarciteError } from "./starcite.js"

export const MESSAGE_TYPE = "ai.message"
export const CHUNK_TYPE = "ai.chunk"
export const REDACTION_TYPE = "events.redacted"

/** @typedef {Partial<Omit<LanguageModelUsage, "raw">>} Usage */
/**
 * Only the page that sends a message knows it as `sending` or `unsent`.
 * @typedef {"streaming" | "done" | "stopped" | "failed" | "lost" | "sending" | "unsent"} Status
 */
/**
 * @typedef {object} MessageDetails
 * @property {Status} status
 * @property {string} [author] the actor that sent the message or requested the answer
 * @property {string} [time] when the server stored the message
 * @property {Usage} [usage] the tokens of all steps of an answer
 * @property {Error} [error] why the message is `unsent`
 */
/**
 * One version of a message.
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this version
 * @property {string} [actor] of that event
 * @property {UIMessage} message
 * @property {MessageDetails} details
 * @property {boolean} isPartial whether chunks may follow the event
 * @property {unknown} [statusRun] the run whose end has the status, if the event has none
 */
/** @typedef {{ run?: number, status: string, reason?: string }} RunEnd */

/** @param {Session} session @param {Event<any>} event an `ai.message` @returns {Entry} */
export function entryOf(session, { seq, actor, inserted_at, metadata, payload }) {
  const { position, message, partial, author = actor, time = inserted_at, status, usage } = payload
  if (!Number.isInteger(position) || position < 0 || !Array.isArray(message?.parts)) {
    const cause = `Event ${seq} (${MESSAGE_TYPE}) has no valid \`position\` and \`message\``
    throw new StarciteError("invalid_event", cause, `GET /v1/sessions/${session.id}/events`)
  }
  const isPartial = partial === true
  const details = { status: isPartial ? "streaming" : (status ?? "done"), author, time, usage }
  // Version 0.3.0 stored no status with a whole answer.
  const lacksStatus = message.role === "assistant" && !isPartial && !status
  const statusRun = lacksStatus ? metadata?.starcite_run : undefined
  return { position, seq, actor, message, details, isPartial, statusRun }
}

/**
 * Takes the status of an answer from the end of a run that follows it.
 * @param {Entry} entry @param {RunEnd} end
 */
export function noteEnd(entry, { run, status, reason }) {
  if (entry.details.status === "streaming") {
    const hasFailed = status === "failed" || (status === "lost" && reason !== "takeover")
    entry.details = { ...entry.details, status: hasFailed ? status : "stopped" }
  } else if (run && run === entry.statusRun && (status === "failed" || status === "stopped")) {
    entry.details = { ...entry.details, status }
  }
}

/**
 * The events after `options.cursor` that exist now.
 * @param {Session} session @param {PageOptions} options
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
export async function* readEvents(session, options) {
  for (let cursor = /** @type {number | null} */ (options.cursor ?? 0); cursor !== null; ) {
    const page = await session.events({ ...options, cursor })
    yield* page.events
    cursor = page.next_cursor
  }
}
