/**
 * The events of a chat, and what each says about its message.
 *
 * @import { LanguageModelUsage, UIMessage } from "ai"
 * @import { PageOptions } from "../core/options.js"
 * @import { Event, Session } from "../../starcite.js"
 */
import { StarciteError } from "../../starcite.js"

export const MESSAGE_TYPE = "ai.message"
export const CHUNK_TYPE = "ai.chunk"
export const SNAPSHOT_TYPE = "ai.snapshot"
export const METADATA_TYPE = "ai.metadata"
export const REDACTION_TYPE = "events.redacted"
/** The type of an event whose content is erased. */
export const REDACTED_TYPE = "redacted"

/** @typedef {Partial<Omit<LanguageModelUsage, "raw">>} Usage */
/**
 * Only the page that sends a message knows it as `queued`, `sending` or `unsent`. The newest answer is
 * `waiting` while a tool call needs a page's output.
 * @typedef {"streaming" | "waiting" | "done" | "stopped" | "failed" | "lost" | "queued" | "sending" | "unsent"} Status
 */
/**
 * @typedef {object} MessageDetails
 * @property {Status} status
 * @property {string} [author] the actor that sent the message or requested the answer
 * @property {string} [time] when the server stored the message
 * @property {Usage} [usage] the tokens of all steps of an answer
 * @property {{ number: number, count: number }} [version] which of several versions this is, from 1
 * @property {Error} [error] why the message is `unsent`
 */
/**
 * One stored copy of a message.
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this copy
 * @property {number} firstSeq of the first event with the message's id
 * @property {unknown} [run] that wrote the event
 * @property {string} [actor] of that event
 * @property {UIMessage} message
 * @property {MessageDetails} details
 * @property {boolean} isPartial whether chunks may follow the event
 * @property {unknown} [statusRun] the run whose end has the status, if the event has none
 * @property {number[]} [unfinishedSteps] the steps that the provider did not finish
 * @property {number} [span] the length of the event's span; see `history.js`
 * @property {number[][]} [earlierSpans] the last seq and the length of each, newest first
 */
/** @typedef {Pick<Entry, "span" | "earlierSpans">} Spans */
/**
 * The payload of an `ai.message`.
 * @typedef {Pick<Entry, "position" | "message" | "unfinishedSteps"> & { firstSeq?: number } & Spans
 *   & Partial<MessageDetails>} Put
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
  /** @type {MessageDetails} */
  const details = { status: isPartial ? "streaming" : (status ?? "done"), author, time, usage }
  if (payload.version?.count) details.version = payload.version
  // Version 0.3.0 stored no status with a whole answer.
  const lacksStatus = message.role === "assistant" && !isPartial && !status
  const run = metadata?.starcite_run
  const statusRun = lacksStatus ? run : undefined
  return {
    position,
    seq,
    actor,
    run,
    message,
    details,
    isPartial,
    statusRun,
    ...hintsOf(payload, seq),
  }
}

/**
 * Readers work without these members, and an application's event may use their names otherwise.
 * @param {any} payload @param {number} seq
 */
function hintsOf({ firstSeq, span, earlierSpans, unfinishedSteps }, seq) {
  const isCount = (/** @type {any} */ value) => Number.isInteger(value) && 0 < value
  const isSpan = (/** @type {unknown} */ pair) =>
    Array.isArray(pair) && isCount(pair[0]) && isCount(pair[1])
  return {
    firstSeq: isCount(firstSeq) ? Math.min(firstSeq, seq) : seq,
    span: isCount(span) ? span : undefined,
    earlierSpans:
      Array.isArray(earlierSpans) && earlierSpans.every(isSpan) ? earlierSpans : undefined,
    unfinishedSteps: Array.isArray(unfinishedSteps) ? unfinishedSteps : undefined,
  }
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

/** @param {Session} session @param {string} messageId */
export function notFound(session, messageId) {
  const cause = `The chat has no message ${messageId}`
  return new StarciteError("not_found", cause, `GET /v1/sessions/${session.id}/events`, {
    status: 404,
  })
}

/**
 * The events after `options.cursor` that exist now.
 * @param {Session} session @param {PageOptions} options
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
export async function* readEvents(session, options) {
  for (let cursor = /** @type {number | null} */ (options.cursor ?? 0); cursor !== null;) {
    const page = await session.events({ ...options, cursor })
    yield* page.events
    cursor = page.next_cursor
  }
}
