/**
 * Starts the run of a request, and stores what the page sent. The run is the lock on the chat: no
 * earlier answer can write after its start.
 *
 * @import { UIMessage } from "ai"
 * @import { Access } from "./access.js"
 * @import { Entry, Put } from "./entries.js"
 * @import { Body, RespondOptions } from "./route.js"
 * @import { Run, Session } from "../../starcite.js"
 */
import { generateId } from "ai"
import { openCallKeys } from "./calls.js"
import { MESSAGE_TYPE } from "./entries.js"
import { withSpans } from "./history.js"
import { hasSameParts, settled, withDecisions, withToolResponses } from "./messages.js"
import { forPrompt, unfinishedStepsOf } from "./prompt.js"
import { findEarlierCopy } from "./repetition.js"
import { Transcript } from "./transcript.js"
import { StarciteError } from "../../starcite.js"

/** How long a request waits for an active run to end or to store a message. */
const [RUN_WAIT_MS, RUN_POLL_MS] = [10_000, 100]
/** A page chooses the ids from which a run's key derives. */
const KEY_LENGTH_MAX = 200
/** Each round of simultaneous requests stores at least one of them. */
export const ROUNDS_MAX = 20
/** The end of a run whose work another request has done. */
const SUPERSEDED = /** @type {const} */ ({ status: "stopped", reason: "superseded" })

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
/** @typedef {RespondOptions & { last: number, access: Access }} Options */

/**
 * Starts a new answer. A user's message goes in place of the message with its id, or else at the
 * end of the chat. Without one, the answer replaces the answer that the request names. A page that
 * queues its messages sends `canWait`, and gets `run_active` in place of a takeover. With `seenSeq`,
 * it also gets that error instead of ending tool calls that were stored after that seq.
 *
 * A request can arrive twice. A later copy finds the first one's events. A simultaneous one has the
 * same key for its run, so it gets the first one's run, and leaves that alone.
 * @param {Session} session @param {Body} body @param {Options} options
 * @returns {Promise<Started | number>} the seq of the newest message, if another request has started
 *   the answer or has ended it
 */
export async function startAnswer(session, body, options) {
  const { last, ttlSeconds, metadata, access } = options
  const question = questionOf(body)
  const transcript = await load(session, options).catch(async error => {
    if (error.code !== "session_not_found" || !question || wasStored(body)) throw error
    await access.create(metadata)
    return load(session, options)
  })
  /** @type {UIMessage} */ const answer = { id: generateId(), role: "assistant", parts: [] }
  const turn = { body, answer, last }
  const name = question && !wasStored(body) ? question.id : (body.requestId ?? answer.id)
  const firstKey = `ai ${name}`.slice(0, KEY_LENGTH_MAX)
  for (let [round, key] = [1, firstKey]; ; round++) {
    // A request that will be refused must not end the answer in progress.
    const { replaced, isRepeated } = await checkRequest({ session, transcript }, turn)
    if (isRepeated) return transcript.newestSeq
    if (replaced && body.isCut === true) checkOwnCut(transcript.entries, replaced, access.actor)

    const about = { takeover: body.canWait !== true, ttlSeconds, metadata: runMetadataOf(turn) }
    const run = await session.begin({ ...about, key })
    try {
      if (await isOwnRun(session, run, answer)) {
        const started = await endOnError(run, () =>
          startTurn({ session, run, transcript, author: access.author }, turn),
        )
        if (started) return started
        await run.end(SUPERSEDED)
        return transcript.newestSeq
      }
      // The other copy stores a regeneration only at its first part, or never.
      if (replaced && isRegenerated(replaced, question)) return transcript.newestSeq
    } catch (error) {
      if (!isReplaced(error)) throw error
    }
    await awaitRival(session)
    await transcript.catchUp()
    // An append whose response was lost may have stored the messages.
    const stored = transcript.entries.find(({ message }) => message.id === answer.id)
    if (stored) return stored.seq
    if (round === ROUNDS_MAX) throw changed("Other requests keep replacing this one")
    key = `${firstKey} ${run.id}`
  }
}

/**
 * Continues the newest answer with the page's approvals and tool outputs. Only one request for each
 * version of the answer starts a run, so two tabs cannot execute an approved tool twice.
 * @param {Session} session @param {Body} body @param {Options} options
 * @returns {Promise<Started | number>} the seq of the newest message if the page is out of date
 */
export async function continueAnswer(session, { messages, version }, options) {
  const { ttlSeconds, access } = options
  if (!Number.isInteger(version)) {
    throw invalid("`version` must be the seq of the newest message; use StarciteChatTransport")
  }
  const transcript = await load(session, options)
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
      return storeContinuation({ session, run, transcript, author: access.author }, messages.at(-1))
    })
    if (started) return started
    await run.end(SUPERSEDED)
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
 * @param {Session} session @param {Options} options
 */
async function load(session, { last, access }) {
  const createdAt = await access.check()
  const transcript = await Transcript.load(session, Math.max(last, 2))
  if (createdAt && createdAt !== transcript.createdAt) throw changed("The chat was deleted")
  return transcript
}

/**
 * Whether this request has begun the run, if only in an attempt whose response was lost.
 * @param {Session} session @param {Run} run @param {UIMessage} answer
 */
async function isOwnRun(session, run, answer) {
  let isOwn = run._isNew
  try {
    isOwn ||= (await readStart(session, run)).metadata?.answer === answer.id
    return isOwn
  } finally {
    if (!isOwn) run._leave()
  }
}

/** @param {Session} session @param {Run} run */
const readStart = async (session, run) =>
  (await session.events({ cursor: run.seq - 1, limit: 1 })).events[0]

/** Whether a request keeps the stored message's text. @param {Entry} replaced @param {UIMessage} [question] */
const isRegenerated = (replaced, question) => !question || hasSameParts(replaced.message, question)

/** @param {NewTurn} turn */
function runMetadataOf({ answer, body: { requestId } }) {
  const request = typeof requestId === "string" ? requestId.slice(0, KEY_LENGTH_MAX) : undefined
  return { answer: answer.id, request }
}

/**
 * The stored message that a request replaces, and whether an earlier copy has done the work.
 * @param {Pick<LockedChat, "session" | "transcript"> & { run?: Run }} chat @param {NewTurn} turn
 * @returns {Promise<{ replaced?: Entry, isRepeated: boolean }>}
 */
async function checkRequest(chat, turn) {
  const [{ transcript }, { body, last }] = [chat, turn]
  // A refusal would make the page send its message again.
  const earlier = await findEarlierWork(chat, turn)
  if (earlier === "stored") return { isRepeated: true }

  const replaced = await findReplaced(transcript, body, last)
  // A regeneration stores nothing before its first part.
  const isRegenerating = earlier && replaced && isRegenerated(replaced, questionOf(body))
  return { replaced, isRepeated: isRegenerating || isRepetition(transcript, body) }
}

/**
 * Searches the events that the page had not shown when it first sent the request's message.
 * @param {Pick<LockedChat, "session" | "transcript"> & { run?: Run }} chat @param {NewTurn} turn
 */
async function findEarlierWork({ session, transcript, run }, turn) {
  const { body } = turn
  // A chat that was deleted and created again starts its seqs anew.
  const cursor = Math.min(body.firstVersion ?? Infinity, body.version ?? Infinity)
  if (!Number.isInteger(cursor) || cursor < 0) return undefined
  // Usually only the end of a run follows the page's newest message.
  if ((run ? run.seq - 1 : transcript.cursor) <= cursor + 1) return undefined

  const question = questionOf(body)
  // Another tab's regeneration copies a shown question, and the chat's last message needs an answer.
  const isUnconfirmed = !wasStored(body) || body.firstVersion !== undefined
  const isSought = isUnconfirmed && transcript.entries.at(-1)?.message.id !== question?.id
  const copy = { metadata: runMetadataOf(turn), question: isSought ? question : undefined, cursor }
  return findEarlierCopy(session, copy, transcript.createdAt)
}

/**
 * Whether the chat has the request's question with an answer, and the page did not show that copy.
 * An edit and a regeneration store a new copy, so this covers their repetitions too.
 * @param {Transcript} transcript @param {Body} body
 */
function isRepetition({ entries }, body) {
  const question = questionOf(body)
  const stored = entries.slice(0, -1).find(({ message }) => message.id === question?.id)
  if (!stored || !isRegenerated(stored, question)) return false
  return !wasStored(body) || (body.version ?? Infinity) < stored.seq
}

/**
 * A page that hides messages must not remove what other people have asked.
 * @param {Entry[]} entries @param {Entry} first that the cut removes @param {string | undefined} actor
 */
function checkOwnCut(entries, first, actor) {
  const other = entries
    .slice(entries.indexOf(first))
    .filter(({ message }) => message.role === "user")
    .map(({ details }) => details.author)
    .find(author => author?.startsWith("user:") && author !== actor)
  if (!other) return
  const cause = `The page has cut a question of ${other} from its list; only an explicit edit removes it`
  throw new StarciteError("forbidden_cut", cause, "POST", { status: 403 })
}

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
  // A repetition removes nothing.
  if (isRepetition(transcript, body)) return replaced
  const firstRemoved = entries.indexOf(replaced) + (isRegenerated(replaced, question) ? 1 : 0)
  checkShown(entries.slice(firstRemoved), body)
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
 * @property {string} [author] the user for whom a backend writes
 * @property {number} [expectedSeq] the `last_seq` that the session must have for the append
 */
/**
 * @typedef {object} NewTurn
 * @property {Body} body
 * @property {UIMessage} answer without parts
 * @property {number} last
 */

/**
 * A regeneration stores nothing before its first part, so an early failure leaves the chat unchanged.
 * @param {LockedChat} chat @param {NewTurn} turn
 * @returns {Promise<Started | undefined>} nothing for a repetition
 */
async function startTurn(chat, turn) {
  const { body, answer } = turn
  const added = await addQuestion(chat, turn)
  if (added) return added
  await chat.transcript.catchUp()
  if ((await checkRequest(chat, turn)).isRepeated) return undefined
  let plan = await planTurn(chat, turn)
  const isDeferred = plan.isRegeneration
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
      plan = await planTurn(chat, turn)
    }
  }
  const stored = isDeferred ? store : await store()
  return { run: chat.run, history: plan.history, answerId: answer.id, stored }
}

/**
 * Stores a new question at once, if it copies nothing and the route has read up to its run.
 * @param {LockedChat} chat @param {NewTurn} turn @returns {Promise<Started | undefined>}
 */
async function addQuestion(chat, turn) {
  const [{ run, transcript }, question] = [chat, questionOf(turn.body)]
  const isNew = question && transcript.entries.every(({ message }) => message.id !== question.id)
  if (!isNew || transcript.cursor + 1 !== run.seq) return undefined
  const { puts, history } = await planTurn(chat, turn)
  if (puts[0].message !== question) return undefined
  // The read fails if the id was reused. The model must not get the deleted chat's history.
  const requests = /** @type {const} */ ([storeStart(chat, puts), transcript.catchUp()])
  // A retry must not read into the transcript while this read does.
  await Promise.allSettled(requests)
  const [stored] = await Promise.all(requests)
  return { run, history, answerId: turn.answer.id, stored }
}

/** @param {LockedChat} chat @param {NewTurn} turn */
async function planTurn(chat, { body, answer, last }) {
  const { transcript, author } = chat
  const replaced = await findReplaced(transcript, body, last)
  const { entries } = transcript
  const [question, newest] = [questionOf(body), entries.at(-1)]
  /** @type {Put[]} */ const puts = []
  if (newest && !replaced) {
    const { message } = await takeResponses(chat, newest, body.messages.at(-2))
    if (message !== newest.message) puts.push(copyOf(newest, message))
  }
  let position = replaced?.position ?? (newest ? newest.position + 1 : 0)
  const isKept = replaced && isRegenerated(replaced, question)
  if (question) {
    const edit = replaced && {
      firstSeq: replaced.firstSeq,
      version: versionAfter(replaced, newest),
    }
    // A question keeps its author and time when somebody regenerates its answer.
    puts.push(
      isKept ? copyOf(replaced, question) : { position, message: question, author, ...edit },
    )
    position++
  }
  const kept = entries.filter(entry => entry.position < (puts[0]?.position ?? position))
  const history = historyOf(transcript, [
    ...kept.map(entry => copyOf(entry, entry.message)),
    ...puts,
  ])
  const removed = isKept ? entries.filter(entry => position <= entry.position) : []
  const version = removed[0]?.position === position ? versionAfter(removed[0], newest) : undefined
  const isRegeneration = removed.some(({ message }) => 0 < message.parts.length)
  return {
    puts: [...puts, { position, message: answer, author, version }],
    history,
    isRegeneration,
  }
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
async function takeResponses({ session, run, author, transcript: { askedBy } }, newest, copy) {
  const decided = withDecisions(newest.message, copy)
  const message = withToolResponses(decided, copy)
  if (message === decided || !askedBy) return { message, isRefused: false }
  // Only the server knows whose token the route has. A service that names no user acts for all.
  const actor = author ?? (await readStart(session, run)).actor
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
