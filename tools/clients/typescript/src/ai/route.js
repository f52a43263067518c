/**
 * The route's side of a chat: checks the page's request, and responds to it.
 *
 * @import { TextStreamPart, UIMessage, UIMessageChunk } from "ai"
 * @import { Usage } from "./entries.js"
 * @import { Members, Owner } from "../core/options.js"
 * @import { Session, Starcite } from "../../starcite.js"
 */
import { Access } from "./access.js"
import { writeAnswer } from "./answer.js"
import { findDefect } from "./messages.js"
import { switchVersion } from "./switch.js"
import { checkLast } from "./transcript.js"
import { continueAnswer, invalid, questionOf, startAnswer } from "./turn.js"
import { StarciteError } from "../../starcite.js"

/** Proxies end a response that is silent for 30 to 60 seconds. */
const HEARTBEAT_MS = 10_000
/** Compression and nginx would keep the first line back. */
const HELD_HEADERS = {
  "content-type": "application/json",
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
}

/**
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {object} Turn
 * @property {Message[]} messages the stored chat, up to the message to answer or to continue
 * @property {AbortSignal} abortSignal aborts when a reader stops or replaces the answer
 * @property {(usage: Usage) => void} addUsage counts tokens that no returned `streamText` reports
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
 * @property {Owner} [owner] the signed-in user, for a client with a backend's token. The request reaches only this owner's chats, and a new chat gets this owner.
 * @property {readonly Owner[] | undefined} [acceptedOwners] further owners whose chats the request may reach, such as a team
 * @property {boolean | undefined} [anyOwner] whether you have checked that the user may write to the chat, whatever its owner
 * @property {number | undefined} [last] the most messages to read for the model; all if absent
 * @property {Members | undefined} [metadata] the session's metadata, if the request creates it
 * @property {number | undefined} [ttlSeconds] how long pages wait for a crashed route; 30 if absent. It never deletes the chat.
 * @property {((answering: Promise<void>) => void) | undefined} [waitUntil] keeps the function running after the page has left
 * @property {((error: unknown) => void) | undefined} [onError] gets the errors of the answer; logs if absent
 */
/**
 * `version` is the seq of the newest message that the page shows. A page that sends a message again
 * adds the `firstVersion`, which it showed at the first try.
 * @typedef {{ id: string, messages: UIMessage[], version?: number, firstVersion?: number, seenSeq?: number }
 *   & Record<string, unknown>} Body
 */

/**
 * Handles a request of `StarciteChatTransport`. The response begins once the page's message is stored,
 * and ends once the answer is. With a backend's token, it needs the option `owner` or `anyOwner`.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Starcite} starcite @param {Request} request
 * @param {(turn: Turn<Message>) => Output | PromiseLike<Output>} generate
 * @param {RespondOptions} [options]
 * @returns {Promise<Response>}
 */
export async function respond(starcite, request, generate, options = {}) {
  const { last = Infinity, waitUntil, onError = console.error } = options
  checkLast(last)
  try {
    const body = await readBody(request)
    const session = starcite.session(body.id)
    const settings = { ...options, last, access: await Access.of(starcite, body.id, options) }
    if (body.trigger === "switch-version") {
      return Response.json({ seq: await switchVersion(session, body, settings) })
    }
    const started =
      questionOf(body) || body.trigger === "regenerate-message"
        ? await startAnswer(session, body, settings)
        : await continueAnswer(session, body, settings)
    if (typeof started === "number") return Response.json({ seq: started })

    const messages = /** @type {Message[]} */ (forModel(started.history, last))
    /** @param {Pick<Turn, "abortSignal" | "addUsage">} turn */
    const output = turn => generate({ ...turn, messages, session, body })
    const answering = writeAnswer(started, output, onError).catch(onError)
    waitUntil?.(answering)
    const { run, stored } = started
    const place = typeof stored === "function" ? { seq: run.seq, run: run.id } : { seq: stored.seq }
    return heldResponse(place, answering)
  } catch (error) {
    if (!(error instanceof StarciteError)) throw error
    // A browser would repeat the request after a proxy's 408.
    const isTimeout = error.code === "no_answer" && [408, 499].includes(error.status)
    const status = 400 <= error.status && !isTimeout ? error.status : 502
    // These messages can name the backend's addresses, which a page must not see.
    const isPrivate = ["no_answer", "no_token", "invalid_url", "invalid_certificate"].includes(
      error.code,
    )
    if (isPrivate) onError(error)
    const message = isPrivate
      ? "The chat is unavailable. The backend's log has the cause."
      : error.message
    return Response.json({ error: error.code, message }, { status })
  }
}

/**
 * A response that ends once the answer is stored, since hosts stop a function or a process when its
 * responses have ended. The page acts on its first line, and only white space follows.
 * @param {object} place @param {Promise<void>} answering
 */
function heldResponse(place, answering) {
  const encoder = new TextEncoder()
  /** @type {ReturnType<typeof setInterval> | undefined} */ let heartbeat
  let isCancelled = false
  const body = new ReadableStream({
    start(controller) {
      controller.enqueue(encoder.encode(`${JSON.stringify(place)}\n`))
      heartbeat = setInterval(() => {
        if (Number(controller.desiredSize) > 0) controller.enqueue(encoder.encode("\n"))
      }, HEARTBEAT_MS)
      const end = () => {
        clearInterval(heartbeat)
        if (!isCancelled) controller.close()
      }
      answering.then(end, end)
    },
    cancel() {
      isCancelled = true
      clearInterval(heartbeat)
    },
  })
  return new Response(body, { status: 202, headers: HELD_HEADERS })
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
  if (messages.length === 0 && ["regenerate-message", "switch-version"].includes(body.trigger)) {
    return body
  }
  const defect = await findDefect(messages)
  if (defect) throw invalid(`The last two \`messages\` are not UI messages: ${defect}`)
  if (messages.at(-1).role === "system") throw invalid("A page cannot send a system message")
  return { ...body, messages }
}

/**
 * The whole chat, or its last messages from a user's message on, so that no answer lacks its question.
 * @param {UIMessage[]} history @param {number} last
 */
function forModel(history, last) {
  if (last === Infinity) return structuredClone(history)
  const isQuestion = (/** @type {UIMessage} */ { role }) => role === "user"
  const from = Math.min(history.length - last, history.findLastIndex(isQuestion))
  const messages = history.slice(Math.max(0, from))
  return structuredClone(messages.slice(Math.max(0, messages.findIndex(isQuestion))))
}
