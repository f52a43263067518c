/**
 * Sends a page's requests to the route, and finds out whether the route has accepted them.
 *
 * The response can come late or never although the message is stored: a host may buffer a held
 * response, or cut it. The stored chat therefore counts as a response too.
 *
 * @import { ChatRequestOptions, UIMessage } from "ai"
 * @import { ChatTail } from "./tail.js"
 * @import { Transcript } from "./transcript.js"
 * @import { SendOptions, TransportOptions } from "./transport.js"
 * @import { Session } from "../../starcite.js"
 */
import { generateId } from "ai"
import { throwIfAborted } from "../core/signals.js"
import { responsesOf } from "./calls.js"
import { MESSAGE_TYPE } from "./entries.js"
import { hasSameParts, withDecisions, withToolResponses } from "./messages.js"
import { announceChat } from "./tail.js"
import { StarciteError } from "../../starcite.js"

/** How long a page looks for its message in the stored chat, after a request without a response. */
const LOOKUP_MS = 1000
/** Over HTTP/1.1, a browser opens six connections to a host, and the page needs some for itself. */
const HELD_RESPONSES_MAX = 3

/** The open responses of all transports in this document, oldest first. @type {Set<AbortController>} */
const heldResponses = new Set()

/**
 * `seq` is that of the answer that the request has started, or else of the newest message. With
 * `run`, the answer is not stored yet, and `seq` is the start of its run.
 * @typedef {{ seq: number, run?: number, isStarted: boolean }} Accepted
 */
/**
 * @typedef {object} Hints
 * @property {number} version the seq of the newest message that the page showed
 * @property {number} [firstVersion] the version at an earlier try, which may have stored the message
 * @property {string} [storedId] keeps the route from restoring that message after its removal
 * @property {boolean} [isCut] whether the page has inferred the edit from a shorter list
 * @property {boolean} [canWait] whether the route must refuse to end an answer
 * @property {number} [seenSeq] the route must not end the calls of a later answer either
 */

export class RouteClient {
  #session
  #tail
  #options

  /** @param {Session} session @param {ChatTail} tail @param {TransportOptions & { api: string }} options */
  constructor(session, tail, options) {
    this.#session = session
    this.#tail = tail
    this.#options = options
  }

  /** Names the route in errors. */
  get request() {
    return `POST ${this.#options.api}`
  }

  /**
   * Sends the last message, and the tool responses in the message before it.
   * @param {SendOptions} options @param {Hints} hints @returns {Promise<Accepted>}
   */
  async post(options, hints) {
    const tail = this.#tail
    const members = membersOf(options, tail.transcript)
    const findAccepted = acceptanceFinder(members.messages.at(-1), tail)
    // A route of version 0.7.0 needs `canDefer` and `canHold`.
    const body = { ...members, ...hints, requestId: generateId(), canDefer: true, canHold: true }
    const connection = new AbortController()
    const response = this.send(body, options, connection)

    await tail.race(findAccepted, response)
    try {
      const accepted = findAccepted() ?? (await response)
      hold(connection)
      return accepted
    } catch (/** @type {any} */ error) {
      if (isRefusal(error)) throw error
      const isStored = error?.status === 202
      const seq = await this.#catchUp(isStored ? undefined : LOOKUP_MS)
      const accepted = findAccepted()
      if (accepted) return accepted
      if (!isStored || !seq) throw error
      return { seq, isStarted: false }
    }
  }

  /**
   * @param {object} members @param {ChatRequestOptions} options
   * @param {AbortController} connection closes the response, and aborts when that has ended
   * @returns {Promise<Accepted>}
   */
  async send(members, options, connection = new AbortController()) {
    const { api, credentials, fetch = globalThis.fetch } = this.#options
    const { id, client } = this.#session
    const shared = await resolve(this.#options.body)
    const body = JSON.stringify({ ...shared, ...options.body, id, ...members })
    const headers = new Headers(await resolve(this.#options.headers))
    new Headers(options.headers).forEach((value, name) => headers.set(name, value))
    headers.set("content-type", "application/json")

    // The browser may have the next user's cookie by now.
    throwIfAborted(client.signal)
    // A stop does not abort the request: it must learn whether the route has started an answer.
    const { signal } = connection
    const onEnd = () => connection.abort()
    const request = async () => fetch(api, { method: "POST", headers, body, credentials, signal })
    const response = await request().catch(error => {
      onEnd()
      throw error
    })
    const { status } = response
    const text = await (status === 202
      ? readFirstLine(response, onEnd)
      : response.text().finally(onEnd))
    if (response.ok) announceChat(id)

    const { seq, run, error, message } = parseObject(text)
    if (response.ok && Number.isInteger(seq)) return { seq, run, isStarted: status === 202 }
    const isOwn = typeof error === "string" && typeof message === "string"
    const cause = isOwn ? message : `The route responded with ${status}: ${text.slice(0, 200)}`
    throw new StarciteError(isOwn ? error : "route_failed", cause, this.request, { status })
  }

  /**
   * Waits until the tail has brought the messages that are stored now.
   * @param {number | undefined} limitMs @returns the seq of the newest one, if the server has told it
   */
  async #catchUp(limitMs) {
    const limit = new AbortController()
    const timer = limitMs && setTimeout(() => (limit.abort(), this.#tail.wake()), limitMs)
    const { signal } = limit
    let seq = 0
    try {
      const { events } = await this.#session.events({ last: 1, types: [MESSAGE_TYPE], signal })
      seq = events[0]?.seq ?? 0
      announceChat(this.#session.id)
      await this.#tail.until(
        () => !this.#tail.isActive || this.#tail.transcript.newestSeq >= seq,
        signal,
      )
    } catch {
      // The caller reports the failure of its own request.
    }
    clearTimeout(timer)
    return seq
  }
}

/**
 * Keeps the response of an accepted request open, in place of the oldest one if need be.
 * @param {AbortController} connection
 */
function hold(connection) {
  if (connection.signal.aborted) return
  heldResponses.add(connection)
  connection.signal.addEventListener("abort", () => heldResponses.delete(connection))
  const [oldest] = heldResponses
  if (HELD_RESPONSES_MAX < heldResponses.size) oldest.abort()
}

/** What a request says about the chat. @param {SendOptions} options @param {Transcript} transcript */
function membersOf({ trigger, messageId, messages }, transcript) {
  const last = messages.at(-1)
  if (trigger === "regenerate-message" && last?.role !== "user") {
    // No question precedes the answer, so the request names the answer itself.
    const stored = transcript.messages
    messageId ??= stored[stored.findIndex(({ id }) => id === last?.id) + 1]?.id
    return { trigger, messageId, messages: [] }
  }
  const sent = messages.slice(-2).flatMap(message => {
    if (message.role === "assistant") return [responsesOf(message, transcript)]
    return message === last ? [message] : []
  })
  return { trigger, messageId, messages: sent }
}

/**
 * A function that finds the effect of a request among the events that arrive from now on.
 * @param {UIMessage | undefined} sent the request's last message @param {ChatTail} tail
 * @returns {() => Accepted | undefined}
 */
function acceptanceFinder(sent, tail) {
  const { cursor, entries, activeAnswer } = tail.transcript
  if (sent?.role === "user") return () => findAnswer(sent, cursor, tail.transcript)
  const stored = entries.at(-1)?.message
  if (!stored || stored.id !== sent?.id || activeAnswer) return () => undefined

  // If another tab has continued the answer with the same responses, the outcome is the same.
  const expected = withToolResponses(withDecisions(stored, sent), sent)
  return () => {
    const start = tail.transcript.answer?.start
    if (!start || start.seq <= cursor || start.message.id !== sent.id) return undefined
    return hasSameParts(start.message, expected) ? { seq: start.seq, isStarted: true } : undefined
  }
}

/** The answer to a question that was stored after a cursor. @param {UIMessage} question @param {number} cursor @param {Transcript} transcript */
function findAnswer(question, cursor, { entries, answer }) {
  const index = entries.findLastIndex(({ message }) => message.id === question.id)
  const [stored, next] = [entries[index], entries[index + 1]]
  if (!stored || !next || stored.seq <= cursor) return undefined
  if (!hasSameParts(stored.message, question)) return undefined
  const isStarted = answer?.start.seq === stored.seq + 1
  return { seq: isStarted ? stored.seq + 1 : next.seq, isStarted }
}

/** Whether the route has surely not carried out the request. @param {unknown} error */
export function isRefusal(error) {
  if (!(error instanceof StarciteError)) return false
  return error.code === "client_closed" || (error.status >= 400 && error.status < 500)
}

/**
 * The start of a body, which is empty if the body was cut. Goes on reading, because a host may end
 * the route's function when the page closes a held response.
 * @param {Response} response @param {() => void} onEnd @returns {Promise<string>}
 */
function readFirstLine(response, onEnd) {
  // React Native's responses have only `text()`.
  const reader = response.body?.getReader?.()
  if (!reader) {
    return response
      .text()
      .catch(() => "")
      .finally(onEnd)
  }

  return new Promise(resolve => {
    const decoder = new TextDecoder()
    let text = ""
    async function readAll() {
      for (let next; !(next = await reader?.read())?.done;) {
        if (text.includes("}\n")) continue
        text += decoder.decode(next?.value, { stream: true })
        if (text.includes("}\n")) resolve(text)
      }
    }
    const end = () => resolve(text)
    readAll().then(end, end).then(onEnd)
  })
}

/** @param {string} text @returns {Record<string, any>} no members if it is not JSON */
function parseObject(text) {
  try {
    return JSON.parse(text) ?? {}
  } catch {
    return {}
  }
}

/** @template T @param {T | (() => T | PromiseLike<T>)} value @returns {Promise<T>} */
async function resolve(value) {
  return value instanceof Function ? value() : value
}
