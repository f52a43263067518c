/**
 * The route's side of a chat: stores what the page sent, and writes the answer into a run.
 *
 * @import { TextStreamPart, UIMessage, UIMessageChunk } from "ai"
 * @import { Entry } from "./ai-transcript.js"
 * @import { Run, Session, Starcite } from "./starcite.js"
 */
import { generateId, safeValidateUIMessages, toUIMessageStream } from "ai"
import { settled, withChunks, withToolResponses } from "./ai-messages.js"
import { CHUNK_TYPE, MESSAGE_TYPE, Transcript } from "./ai-transcript.js"
import { StarciteError } from "./starcite.js"

/** How long a continuation waits for an active run to end or to store a message. */
const [RUN_WAIT_MS, RUN_POLL_MS] = [10_000, 100]
/** The page size of the search for an edited message. */
const SEARCH_MESSAGES = 200

/**
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {object} Turn
 * @property {Message[]} messages the stored chat, up to the message to answer or to continue
 * @property {AbortSignal} abortSignal aborts when a reader stops or replaces the answer
 * @property {Session} session
 * @property {Record<string, unknown>} body the request's body, with the members that the page added
 */
/**
 * The result of `streamText`, or a stream of UI message chunks.
 * @typedef {{ stream: ReadableStream<TextStreamPart<any>> }
 *   | ReadableStream<UIMessageChunk>} Output
 */
/**
 * @typedef {object} RespondOptions
 * @property {number} [last] the most messages to read for the model; all if absent
 * @property {number} [ttlSeconds] when pages give up on a route that has crashed; 30 if absent
 * @property {(answering: Promise<void>) => void} [waitUntil] keeps a serverless function running
 * @property {(error: unknown) => void} [onError] gets the errors of the answer; logs if absent
 */
/**
 * `version` is the seq of the newest message that the page shows.
 * @typedef {{ id: string, messages: UIMessage[], version?: number } & Record<string, unknown>} Body
 */
/** @typedef {{ position: number, message: UIMessage, partial?: true }} Put */
/**
 * @typedef {object} Started
 * @property {Run} run
 * @property {UIMessage[]} history
 * @property {UIMessage} start the partial message that the chunks extend
 * @property {number} position of the answer
 * @property {number} seq of the partial message
 */

/**
 * Handles a request of `StarciteChatTransport`. Responds as soon as the page's message is stored,
 * and then writes the answer in the background. The page can reach every chat that `starcite` can.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Starcite} starcite @param {Request} request
 * @param {(turn: Turn<Message>) => Output | PromiseLike<Output>} generate
 * @param {RespondOptions} [options]
 * @returns {Promise<Response>}
 */
export async function respond(starcite, request, generate, options = {}) {
  const { last = Infinity, waitUntil, onError = console.error } = options
  if (last !== Infinity && !(Number.isInteger(last) && 0 < last)) {
    throw new RangeError(`\`last\` must be a positive integer, not ${last}`)
  }
  try {
    const body = await readBody(request)
    const session = starcite.session(body.id)
    const started =
      body.messages.at(-1)?.role === "user"
        ? await startAnswer(starcite, body, { ...options, last })
        : await continueAnswer(session, body, { ...options, last })
    if (typeof started === "number") return Response.json({ seq: started })

    const messages = /** @type {Message[]} */ (forModel(started.history, last))
    /** @param {AbortSignal} abortSignal */
    const output = abortSignal => generate({ messages, abortSignal, session, body })
    const answering = writeAnswer(started, output, onError).catch(onError)
    waitUntil?.(answering)
    return Response.json({ seq: started.seq }, { status: 202 })
  } catch (error) {
    if (!(error instanceof StarciteError)) throw error
    const status = 400 <= error.status ? error.status : 502
    return Response.json({ error: error.code, message: error.message }, { status })
  }
}

/** @param {Request} request @returns {Promise<Body>} */
async function readBody(request) {
  const body = await request.json().catch(cause => {
    if (!(cause instanceof SyntaxError)) throw cause
    throw invalid(`The body is not JSON: ${cause.message}`)
  })
  if (typeof body?.id !== "string" || ["", ".", ".."].includes(body.id)) {
    throw invalid("`id` must be the id of a chat")
  }
  if (!Array.isArray(body.messages)) throw invalid("`messages` must be a list")
  const messages = body.messages.slice(-2)
  const checked = await safeValidateUIMessages({ messages })
  if (!checked.success) {
    const [issue] = /** @type {any} */ (checked.error.cause)?.issues ?? []
    const cause = issue ? `${issue.message}, at [${issue.path.join(", ")}]` : checked.error.message
    throw invalid(`The last two \`messages\` are not UI messages: ${cause}`)
  }
  if (messages.at(-1).role === "system") throw invalid("A page cannot send a system message")
  return { ...body, messages }
}

/** @param {string} message */
function invalid(message) {
  return new StarciteError("invalid_chat_request", message, "POST", { status: 400 })
}

/**
 * Stores a user's message in place of the message with its id, or else at the end of the chat.
 * @param {Starcite} starcite @param {Body} body @param {RespondOptions & { last: number }} options
 */
async function startAnswer(starcite, body, { last, ttlSeconds }) {
  const session = starcite.session(body.id)
  const [question, previous] = body.messages.toReversed()
  // The run is the lock on the chat: no earlier answer can write after this point.
  const begin = () => session.begin({ takeover: true, ttlSeconds })
  const run = await begin().catch(async error => {
    if (error.code !== "session_not_found") throw error
    await starcite.open(body.id)
    return begin()
  })
  return endOnError(run, async () => {
    const transcript = await Transcript.load(session, last)
    const find = () => transcript.entries.find(({ message }) => message.id === question.id)
    const mayBeOld = body.messageId != null || body.trigger === "regenerate-message"
    while (mayBeOld && !find() && transcript.hasOlder) await transcript.loadOlder(SEARCH_MESSAGES)
    const [replaced, newest] = [find(), transcript.entries.at(-1)]
    if (replaced && replaced.message.role !== "user") {
      throw invalid(`The id ${question.id} belongs to an answer`)
    }
    if (replaced) await transcript.loadOlder(last - transcript.entries.indexOf(replaced))

    /** @type {Put[]} */ const puts = []
    if (newest && !replaced) {
      const message = withToolResponses(newest.message, previous)
      if (message !== newest.message) puts.push({ position: newest.position, message })
      newest.message = message
    }
    const position = replaced?.position ?? (newest ? newest.position + 1 : 0)
    const history = [...messagesBefore(transcript.entries, position), question]
    /** @type {UIMessage} */ const start = { id: generateId(), role: "assistant", parts: [] }
    puts.push({ position, message: question })
    return storeStart(run, puts, { history, start, position: position + 1 })
  })
}

/**
 * Continues the newest answer with the page's approvals and tool outputs. Only one request for each
 * version of the answer starts a run, so two tabs cannot execute an approved tool twice.
 * @param {Session} session @param {Body} body @param {RespondOptions & { last: number }} options
 * @returns {Promise<Started | number>} the seq of the newest message if the page is out of date
 */
async function continueAnswer(session, { messages, version }, { last, ttlSeconds }) {
  if (!Number.isInteger(version)) {
    throw invalid("`version` must be the seq of the newest message; use StarciteChatTransport")
  }
  // Whatever `last` says, the model needs the question as well as the answer.
  const transcript = await Transcript.load(session, Math.max(last, 2))
  const newestSeq = () => transcript.entries.at(-1)?.seq ?? 0
  for (const deadline = Date.now() + RUN_WAIT_MS; newestSeq() === version; ) {
    const run = await session.begin({ ttlSeconds }).catch(error => {
      if (error.code !== "run_active" || deadline < Date.now()) throw error
    })
    if (!run) {
      await new Promise(resolve => setTimeout(resolve, RUN_POLL_MS))
      await transcript.catchUp()
      continue
    }
    const started = await endOnError(run, async () => {
      await transcript.catchUp()
      if (newestSeq() !== version) return
      const [newest, copy] = [transcript.entries.at(-1), messages.at(-1)]
      if (newest?.message.role !== "assistant" || newest.message.id !== copy?.id) {
        throw invalid(`The message ${copy?.id} is not the newest answer of the chat`)
      }
      const start = withToolResponses(newest.message, copy)
      const history = [...messagesBefore(transcript.entries, newest.position), start]
      return storeStart(run, [], { history, start, position: newest.position })
    })
    if (started) return started
    await run.end({ status: "stopped", reason: "superseded" })
  }
  return newestSeq()
}

/** @template T @param {Run} run @param {() => Promise<T>} work */
async function endOnError(run, work) {
  try {
    return await work()
  } catch (error) {
    // If this request fails too, the run times out.
    await run.end({ status: "failed" }).catch(() => {})
    throw error
  }
}

/** @param {Entry[]} entries @param {number} position */
function messagesBefore(entries, position) {
  const earlier = entries.filter(entry => entry.position < position)
  return earlier.map(({ message }) => settled(message)).filter(({ parts }) => 0 < parts.length)
}

/**
 * Stores the messages and the start of their answer, all or none.
 * @param {Run} run @param {Put[]} puts @param {Omit<Started, "run" | "seq">} answer
 * @returns {Promise<Started>}
 */
async function storeStart(run, puts, answer) {
  const payloads = [...puts, { position: answer.position, message: answer.start, partial: true }]
  const receipts = await run.appendBatch(payloads.map(payload => ({ type: MESSAGE_TYPE, payload })))
  return { ...answer, run, seq: receipts[payloads.length - 1].seq }
}

/**
 * The last messages, from a user's message on, because providers reject any other start.
 * @param {UIMessage[]} history @param {number} last
 */
function forModel(history, last) {
  const isQuestion = (/** @type {UIMessage} */ { role }) => role === "user"
  const from = Math.min(history.length - last, history.findLastIndex(isQuestion))
  const messages = history.slice(Math.max(0, from))
  return structuredClone(messages.slice(Math.max(0, messages.findIndex(isQuestion))))
}

/**
 * Appends the chunks and then the whole message, and ends the run.
 * @param {Started} started @param {(signal: AbortSignal) => Output | PromiseLike<Output>} generate
 * @param {(error: unknown) => void} onError
 */
async function writeAnswer({ run, start, position }, generate, onError) {
  /** @type {UIMessageChunk[]} */ const chunks = []
  const failure = new AbortController()
  const abortSignal = AbortSignal.any([run.signal, failure.signal])
  const record = new TransformStream({
    transform(chunk, controller) {
      if (abortSignal.aborted) return
      // The stream may bring an id of its own, but the message is already stored under ours.
      chunks.push(chunk.type === "start" ? { ...chunk, messageId: start.id } : chunk)
      controller.enqueue(chunks.at(-1))
    },
  })
  try {
    const output = await generate(abortSignal)
    const stream = "stream" in output ? toUIMessageStream({ stream: output.stream }) : output
    await run.pipe(stream.pipeThrough(record), { type: CHUNK_TYPE })
  } catch (error) {
    failure.abort(error)
    if (!run.isStopped && !isReplaced(error)) onError(error)
  }
  const hasFailed = failure.signal.aborted || chunks.some(({ type }) => type === "error")
  const isAborted = run.isStopped || chunks.some(({ type }) => type === "abort")
  const status = isAborted ? "stopped" : hasFailed ? "failed" : "done"
  try {
    await endOnError(run, async () => {
      const whole = await withChunks(start, chunks)
      const message = status === "done" ? whole : settled(whole)
      await run.append(MESSAGE_TYPE, { position, message })
    })
    await run.end({ status })
  } catch (error) {
    if (!isReplaced(error)) throw error
  }
}

/** Whether a newer question or a timeout has ended the run. @param {unknown} error */
const isReplaced = error => error instanceof StarciteError && error.code === "run_ended"
