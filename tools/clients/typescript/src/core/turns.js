// Reads a session as the questions and answers that a model takes.
/** @import * as options from "./options.js" */
/** @import { Event, Session } from "./session.js" */
import { answerText } from "./chunks.js"
import { StarciteError, kindOf } from "./errors.js"
import { isRunEvent } from "./run.js"

/**
 * A question or an answer, in the form that OpenAI, Anthropic and the AI SDK accept.
 * @typedef {{ role: "user" | "assistant", content: string }} ChatTurn
 */

/** The server's limit for the events of a page. */
const TURN_EVENTS_MAX = 1000

/**
 * @param {Session} session @param {options.TurnOptions} options
 * @returns {Promise<ChatTurn[]>}
 */
export async function readTurns(session, options) {
  const { last = 50, questionType = "message", answerType = "token", join = "text" } = options
  if (last !== Infinity && !(Number.isInteger(last) && 0 < last)) {
    throw new RangeError(`\`last\` must be a positive integer, not ${last}`)
  }

  // A question takes one event, and an answer usually two.
  let limit = Math.min(2 * last + 2, TURN_EVENTS_MAX)
  const types = [questionType, answerType, "run.started"]
  const shown = { createdAt: options.createdAt, signal: options.signal }
  /** @type {Event<any>[]} */ let events = []
  /** @type {options.PageOptions} */ let place = { last: limit }
  for (;;) {
    const page = await session.events({ ...shown, ...place, types, join })
    shown.createdAt = page.created_at
    events = [...(await splitQuestions(session, page.events, questionType, shown)), ...events]

    const newest = arrange(events, { questionType, answerType, join }).slice(-last)
    const isEnough = newest.length === last && newest.every(({ isPlaced }) => isPlaced)
    if (isEnough || page.previous_cursor === null) return toChatTurns(session, newest, join)
    limit = Math.min(4 * limit, TURN_EVENTS_MAX)
    place = { before: page.previous_cursor, limit }
  }
}

/**
 * The server also joins consecutive questions, so this reads those again.
 * @param {Session} session @param {Event<any>[]} events
 * @param {string} type of a question @param {options.ShowOptions} shown
 */
async function splitQuestions(session, events, type, shown) {
  const split = []
  for (const event of events) {
    const count = event.seq - (event.first_seq ?? event.seq) + 1
    if (event.type !== type || count === 1) {
      split.push(event)
      continue
    }
    const wanted = { ...shown, types: [type], before: event.seq + 1, limit: count }
    const page = await session.events(wanted)
    for (const one of page.events) if (event.seq - count < one.seq) split.push(one)
  }
  return split
}

/**
 * `isPlaced` is false for an answer that may have begun before the events. `unknownSeq` is an answer's
 * first part of an unknown form.
 * @typedef {{ role: ChatTurn["role"], content: any, seq: number, isPlaced: boolean, unknownSeq?: number }} Draft
 */

/**
 * The turns in the events, up to the last question.
 * @param {Event<any>[]} events
 * @param {{ questionType: string, answerType: string, join: string }} form
 * @returns {Draft[]}
 */
function arrange(events, { questionType, answerType, join }) {
  const path = join.split(".")
  /** @type {Draft[]} */ const drafts = []
  /** By their run. Parts outside a run have the key `undefined`. @type {Map<unknown, Draft>} */
  const answers = new Map()
  /** @param {Event<any>} event @param {boolean} isPlaced */
  const beginAnswer = ({ seq, metadata }, isPlaced) => {
    /** @type {Draft} */ const answer = { role: "assistant", content: "", seq, isPlaced }
    answers.set(metadata?.starcite_run, answer)
    drafts.push(answer)
    return answer
  }

  for (const event of events) {
    const { type, seq, payload } = event
    const run = event.metadata?.starcite_run
    if (type === "run.started" && isRunEvent(event)) {
      answers.delete(undefined)
      beginAnswer(event, true)
    } else if (type === questionType) {
      drafts.push({ role: "user", content: payload.text, seq, isPlaced: true })
      answers.delete(undefined)
      // A run may store its own question before it answers.
      if (answers.get(run)?.content === "") beginAnswer(event, true)
    } else if (type === answerType) {
      const text = answerText(payload, path)
      const answer = answers.get(run) ?? beginAnswer(event, run === undefined)
      if (text === undefined) answer.unknownSeq ??= seq
      else answer.content += text
    }
  }

  const end = drafts.findLastIndex(({ role }) => role === "user") + 1
  return drafts
    .slice(0, end)
    .filter(({ role, content, unknownSeq }) => role === "user" || content.trim() || unknownSeq)
}

/** @param {Session} session @param {Draft[]} drafts @param {string} join @returns {ChatTurn[]} */
function toChatTurns(session, drafts, join) {
  const invalid = (/** @type {string} */ message) =>
    new StarciteError("invalid_event", message, `GET ${session._path}/events`)
  // Providers require the first turn to come from the user.
  const first = drafts.findIndex(({ role }) => role === "user")
  return drafts.slice(first).map(({ role, content, seq, unknownSeq }) => {
    if (typeof content !== "string") {
      throw invalid(
        `The \`text\` of the question at seq ${seq} is ${kindOf(content)}, not a string`,
      )
    }
    if (unknownSeq && !content.trim()) {
      throw invalid(
        `The answer at seq ${unknownSeq} has no text at \`${join}\`: name its path in \`join\``,
      )
    }
    return { role, content }
  })
}
