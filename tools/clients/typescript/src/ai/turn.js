/**
 * Starts the run of a request, and stores what the page sent. The run is the lock on the chat: no
 * earlier answer can write after its start.
 *
 * @import { UIMessage } from "ai"
 * @import { Entry, Put } from "./entries.js"
 * @import { Body, RespondOptions } from "./route.js"
 * @import { Run, Session, Starcite } from "../../starcite.js"
 */
import { generateId } from "ai"
import { openCallKeys } from "./calls.js"
import { MESSAGE_TYPE } from "./entries.js"
import { withSpans } from "./history.js"
import { hasSameParts, settled, withDecisions, withToolResponses } from "./messages.js"
import { forPrompt, unfinishedStepsOf } from "./prompt.js"
import { Transcript } from "./transcript.js"
import { StarciteError } from "../../starcite.js"

/** How long a request waits for an active run to end or to store a message. */
const [RUN_WAIT_MS, RUN_POLL_MS] = [10_000, 100]
/** Each round of simultaneous requests stores at least one of them. */
export const ROUNDS_MAX = 20

/**
 * @typedef {object} StoredStart
 * @property {Put} start the partial message that the chunks extend
 * @property {number} seq of the partial message
 */
/**
 * @typedef {object} Started
 * @property {Run} run
 * @property {UIMessage[]} history
 * @property {string} answerId
 * @property {StoredStart | (() => Promise<StoredStart>)} stored a regeneration calls it at its first part
 */
/** @typedef {RespondOptions & { last: number }} Options */

/**
 * Starts a new answer. A user's message goes in place of the message with its id, or else at the
 * end of the chat. Without one, the answer replaces the answer that the request names. A page that
 * queues its messages sends `canWait`, and gets `run_active` in place of a takeover. With `seenSeq`,
 * it also gets that error instead of ending tool calls that were stored after that seq.
 * @param {Starcite} starcite @param {Body} body @param {Options} options
 * @returns {Promise<Started | number>} the seq of the answer, if another request has ended it
 */
export async function startAnswer(starcite, body, { last, ttlSeconds, metadata }) {
  const session = starcite.session(body.id)
  const question = questionOf(body)
  const transcript = await load(session, last).catch(async error => {
    if (error.code !== "session_not_found" || !question || wasStored(body)) throw error
    return load(await starcite.open(body.id, { metadata }), last)
  })
  /** @type {UIMessage} */ const answer = { id: generateId(), role: "assistant", parts: [] }
  for (let round = 1; ; round++) {
    // A request that will be refused must not end the answer in progress.
    const replaced = await findReplaced(transcript, body, last)
    // The page has repeated a message, because it got no response.
    if (replaced && body.canWait === true && question && hasSameParts(replaced.message, question)) {
      return transcript.newestSeq
    }
    try {
      const run = await session.begin({ takeover: body.canWait !== true, ttlSeconds })
      const chat = { session, run, transcript }
      return await endOnError(run, () => startTurn(chat, body, answer, last))
    } catch (error) {
      if (!isReplaced(error) || round === ROUNDS_MAX) throw error
    }
    await awaitRival(session)
    await transcript.catchUp()
    // An append whose response was lost may have stored the messages.
    const stored = transcript.entries.find(({ message }) => message.id === answer.id)
    if (stored) return stored.seq
  }
}

/**
 * Continues the newest answer with the page's approvals and tool outputs. Only one request for each
 * version of the answer starts a run, so two tabs cannot execute an approved tool twice.
 * @param {Session} session @param {Body} body @param {Options} options
 * @returns {Promise<Started | number>} the seq of the newest message if the page is out of date
 */
export async function continueAnswer(session, { messages, version }, { last, ttlSeconds }) {
  if (!Number.isInteger(version)) {
    throw invalid("`version` must be the seq of the newest message; use StarciteChatTransport")
  }
  const transcript = await load(session, last)
  for (const deadline = Date.now() + RUN_WAIT_MS; transcript.newestSeq === version;) {
    const run = await session.begin({ ttlSeconds }).catch(error => {
      if (error.code !== "run_active" || deadline < Date.now()) throw error
    })
    if (!run) {
      await awaitPoll()
      await transcript.catchUp()
      continue
    }
    const started = await endOnError(run, async () => {
      await transcript.catchUp()
      if (transcript.newestSeq !== version) return
      return storeContinuation({ session, run, transcript }, messages.at(-1))
    })
    if (started) return started
    await run.end({ status: "stopped", reason: "superseded" })
  }
  return transcript.newestSeq
}

/** The user's message that a request sends. @param {Body} body */
export const questionOf = ({ messages }) => messages.slice(-1).find(({ role }) => role === "user")

/** Whether the page has read the request's question from the chat. @param {Body} body */
const wasStored = body => body.storedId !== undefined && body.storedId === questionOf(body)?.id

/** @param {string} message */
export const changed = message =>
  new StarciteError("chat_changed", message, "POST", { status: 409 })

/** Whether a newer question or a timeout has ended the run. @param {unknown} error */
export const isReplaced = error => error instanceof StarciteError && error.code === "run_ended"

/** @param {string} message */
export function invalid(message) {
  return new StarciteError("invalid_chat_request", message, "POST", { status: 400 })
}

/** @template T @param {Run} run @param {() => Promise<T>} work */
export async function endOnError(run, work) {
  try {
    return await work()
  } catch (error) {
    const reason = error instanceof StarciteError ? error.code : undefined
    // If this request fails too, the run times out.
    await run.end({ status: "failed", reason }).catch(() => {})
    throw error
  }
}

/** Waits before the next check of the chat's run. */
export const awaitPoll = () => new Promise(resolve => setTimeout(resolve, RUN_POLL_MS))

/**
 * Whatever `last` says, the route needs the newest answer and its question.
 * @param {Session} session @param {number} last
 */
const load = (session, last) => Transcript.load(session, Math.max(last, 2))

/**
 * Waits until the request that has taken over has stored its message. Two requests could otherwise
 * take the run from each other for good.
 * @param {Session} session
 */
async function awaitRival(session) {
  for (const deadline = Date.now() + RUN_WAIT_MS; Date.now() < deadline; await awaitPoll()) {
    const { run, last_seq } = await session.get()
    if (!run || run.seq < last_seq) return
  }
}

/**
 * The stored message that a request replaces, if any. Loads the history before it.
 * @param {Transcript} transcript @param {Body} body @param {number} last
 */
async function findReplaced(transcript, body, last) {
  const question = questionOf(body)
  const id = question?.id ?? body.messageId ?? transcript.messages.at(-1)?.id
  const mayBeOld = body.messageId != null || body.trigger === "regenerate-message"
  const replaced = mayBeOld
    ? await transcript.search(id)
    : transcript.entries.find(({ message }) => message.id === id)
  const loaded = replaced ? transcript.entries.indexOf(replaced) : transcript.entries.length
  await transcript.loadOlder(last - loaded)

  const role = replaced?.message.role
  if (question && role && role !== "user") throw invalid(`The id ${id} belongs to an answer`)
  if (!question && role !== "assistant") throw invalid(`The chat has no answer ${id}`)
  if (!replaced && wasStored(body)) throw changed(`The message ${id} has left the chat`)
  if (!replaced) return void checkCallsSeen(transcript, body)
  const { entries } = transcript
  if (!question && replaced === entries[0]) {
    throw invalid(`The answer ${id} cannot be regenerated, because no message precedes it`)
  }
  const isEdit = question && !hasSameParts(replaced.message, question)
  checkShown(entries.slice(entries.indexOf(replaced) + (isEdit ? 0 : 1)), body)
  return replaced
}

/** A new message ends the open calls before it. @param {Transcript} transcript @param {Body} body */
function checkCallsSeen({ entries }, { seenSeq = Infinity }) {
  const newest = entries.at(-1)
  if (!newest || newest.seq <= seenSeq || openCallKeys(newest.message).length === 0) return
  const cause = "The newest answer waits for a tool call that the page has not shown"
  throw new StarciteError("run_active", cause, "POST", { status: 409 })
}

/** @param {Entry[]} removed the messages that the request would remove @param {Body} body */
export function checkShown(removed, body) {
  const version = body.version ?? Infinity
  if (removed.some(({ seq, message }) => message.role === "user" && version < seq)) {
    throw changed("The request would remove a message or an edit that the page did not show yet")
  }
}

/**
 * @typedef {object} LockedChat
 * @property {Session} session
 * @property {Run} run
 * @property {Transcript} transcript
 * @property {number} [expectedSeq] the `last_seq` that the session must have for the append
 */

/**
 * A regeneration stores nothing before its first part, so an early failure leaves the chat unchanged.
 * Pages of version 0.4.0 need the seq of the answer at once, and do not send `canDefer`.
 * @param {LockedChat} chat @param {Body} body @param {UIMessage} answer @param {number} last
 * @returns {Promise<Started>}
 */
async function startTurn(chat, body, answer, last) {
  const added = await addQuestion(chat, body, answer, last)
  if (added) return added
  await chat.transcript.catchUp()
  let plan = await planTurn(chat, body, answer, last)
  const isDeferred = plan.isRegeneration && body.canDefer === true
  // A run does not lock out a redaction, so a stored question is written again only if no event has
  // arrived since the route checked it.
  let expectedSeq = wasStored(body) || isDeferred ? chat.run.seq : undefined
  async function store() {
    for (let round = 1; ; round++) {
      try {
        return await storeStart({ ...chat, expectedSeq }, plan.puts)
      } catch (/** @type {any} */ error) {
        if (error?.code !== "expected_seq_conflict" || round === ROUNDS_MAX) throw error
      }
      expectedSeq = (await chat.session.get()).last_seq
      await chat.transcript.catchUp()
      plan = await planTurn(chat, body, answer, last)
    }
  }
  const stored = isDeferred ? store : await store()
  return { run: chat.run, history: plan.history, answerId: answer.id, stored }
}

/**
 * Stores a new question at once, if it copies nothing and the route has read up to its run.
 * @param {LockedChat} chat @param {Body} body @param {UIMessage} answer @param {number} last
 * @returns {Promise<Started | undefined>}
 */
async function addQuestion(chat, body, answer, last) {
  const [{ run, transcript }, question] = [chat, questionOf(body)]
  const isNew = question && transcript.entries.every(({ message }) => message.id !== question.id)
  if (!isNew || transcript.cursor + 1 !== run.seq) return undefined
  const { puts, history } = await planTurn(chat, body, answer, last)
  if (puts[0].message !== question) return undefined
  // The read fails if the id was reused. The model must not get the deleted chat's history.
  const requests = /** @type {const} */ ([storeStart(chat, puts), transcript.catchUp()])
  // A retry must not read into the transcript while this read does.
  await Promise.allSettled(requests)
  const [stored] = await Promise.all(requests)
  return { run, history, answerId: answer.id, stored }
}

/** @param {LockedChat} chat @param {Body} body @param {UIMessage} answer @param {number} last */
async function planTurn(chat, body, answer, last) {
  const { transcript } = chat
  const replaced = await findReplaced(transcript, body, last)
  const { entries } = transcript
  const [question, newest] = [questionOf(body), entries.at(-1)]
  /** @type {Put[]} */ const puts = []
  if (newest && !replaced) {
    const { message } = await takeResponses(chat, newest, body.messages.at(-2))
    if (message !== newest.message) puts.push(copyOf(newest, message))
  }
  let position = replaced?.position ?? (newest ? newest.position + 1 : 0)
  const isRepeated = replaced && (!question || hasSameParts(replaced.message, question))
  if (question) {
    const edit = replaced && {
      firstSeq: replaced.firstSeq,
      version: versionAfter(replaced, newest),
    }
    // A question keeps its author and time when somebody regenerates its answer.
    puts.push(isRepeated ? copyOf(replaced, question) : { position, message: question, ...edit })
    position++
  }
  const kept = entries.filter(entry => entry.position < (puts[0]?.position ?? position))
  const history = historyOf(transcript, [
    ...kept.map(entry => copyOf(entry, entry.message)),
    ...puts,
  ])
  const removed = isRepeated ? entries.filter(entry => position <= entry.position) : []
  const version = removed[0]?.position === position ? versionAfter(removed[0], newest) : undefined
  const isRegeneration = removed.some(({ message }) => 0 < message.parts.length)
  return { puts: [...puts, { position, message: answer, version }], history, isRegeneration }
}

/** An empty answer at the end of a chat is no version. @param {Entry} replaced @param {Entry} [newest] */
function versionAfter(replaced, newest) {
  const { version } = replaced.details
  if (replaced === newest && replaced.message.parts.length === 0) return version
  const count = (version?.count ?? 1) + 1
  return { number: count, count }
}

/** @param {LockedChat} chat @param {UIMessage | undefined} copy the page's copy of the answer */
async function storeContinuation(chat, copy) {
  const { run, transcript } = chat
  const newest = transcript.entries.at(-1)
  if (newest?.message.role !== "assistant" || newest.message.id !== copy?.id) {
    throw invalid(`The message ${copy?.id} is not the newest answer of the chat`)
  }
  const { message, isRefused } = await takeResponses(chat, newest, copy)
  if (isRefused) {
    // The decisions count, but the model cannot continue without the outputs.
    const [decided] = withSpans(transcript.entries, [copyOf(newest, message)])
    if (message !== newest.message) await run.append(MESSAGE_TYPE, decided)
    const cause = `Only ${transcript.askedBy}, who asked the question, can send its tool outputs`
    throw new StarciteError("forbidden_tool_output", cause, "POST", { status: 403 })
  }
  const start = { ...copyOf(newest, message), status: undefined, time: undefined }
  const earlier = transcript.entries.slice(0, -1).map(entry => copyOf(entry, entry.message))
  const continued = forPrompt(transcript.updates.applyTo(message), start.unfinishedSteps)
  const history = [...historyOf(transcript, earlier), continued]
  return { run, history, answerId: message.id, stored: await storeStart(chat, [start]) }
}

/**
 * The newest answer with the page's decisions, and with its tool outputs unless they are refused.
 * @param {LockedChat} chat @param {Entry} newest @param {UIMessage | undefined} copy
 */
async function takeResponses({ session, run, transcript: { askedBy } }, newest, copy) {
  const decided = withDecisions(newest.message, copy)
  const message = withToolResponses(decided, copy)
  if (message === decided || !askedBy) return { message, isRefused: false }
  // Only the server knows whose token the route has. A service acts for every user.
  const [{ actor }] = (await session.events({ cursor: run.seq - 1, limit: 1 })).events
  const isRefused = actor !== askedBy && !actor?.startsWith("service:")
  return { message: isRefused ? decided : message, isRefused }
}

/** @param {Entry} entry @param {UIMessage} message @returns {Put} */
export function copyOf(entry, message) {
  const { position, firstSeq, details } = entry
  return { position, message, firstSeq, unfinishedSteps: unfinishedStepsOf(entry), ...details }
}

/** @param {Transcript} transcript @param {Put[]} puts */
function historyOf({ updates }, puts) {
  return puts
    .map(({ message, unfinishedSteps }) =>
      forPrompt(settled(updates.applyTo(message)), unfinishedSteps),
    )
    .filter(({ parts }) => 0 < parts.length)
}

/**
 * Stores the messages, all or none. The last is the start of their answer.
 * @param {LockedChat} chat @param {Put[]} puts @returns {Promise<StoredStart>}
 */
async function storeStart({ run, transcript, expectedSeq }, puts) {
  const payloads = withSpans(transcript.entries, puts)
  const [start] = payloads.splice(-1)
  const events = [...payloads, { ...start, partial: true }].map(payload => ({
    type: MESSAGE_TYPE,
    payload,
  }))
  const receipts = await run.appendBatch(events, { expectedSeq })
  return { start, seq: receipts[payloads.length].seq }
}
