/**
 * Keeps a page's transcript up to date.
 *
 * A tail loads the newest messages, and then follows the session. While the chat does not exist, it
 * polls. It is inactive before `start`, after a failure, and while it is paused or released.
 *
 * @import { Session } from "../../starcite.js"
 */
import { throwIfAborted } from "../core/signals.js"
import { CHUNK_TYPE, REDACTION_TYPE } from "./entries.js"
import { Transcript } from "./transcript.js"

/** A chat is most likely to be created just after its page has opened, so the polls slow down. */
const POLL = { msMin: 250, msMax: 3000, growth: 1.5 }
/** The errors after which the loaded messages no longer exist. */
const GONE_CODES = ["session_deleted", "session_not_found", "resume_invalidated"]

/** The polls that wait for a chat's creation. @type {Set<{ id: string, poll: () => void }>} */
const pendingPolls = new Set()

/**
 * Ends the wait of every tail in this document for a chat, as on the page that follows a start page.
 * @param {string} id
 */
export function announceChat(id) {
  for (const pending of pendingPolls) if (pending.id === id) pending.poll()
}

/**
 * @typedef {object} TailOwner
 * @property {() => boolean} hasRequest
 * @property {() => void} onChange the messages have changed, or the tail has ended
 * @property {() => void} onActivity a run may have started or ended
 * @property {(ids: Set<string>) => void} onRedaction
 * @property {() => void} onGone the chat was deleted
 */

export class ChatTail {
  transcript
  /** Whether the newest page of history has arrived, or the chat is known not to exist. */
  isLoaded = false
  isLoading = false
  isPaused = false
  /** The start of the newest run that was under way before the tail learned of it. */
  foundRunSeq = 0
  /** Why the tail has ended. @type {unknown} */ #error
  #isErrorReported = false
  #runSearches = 0
  /** @type {AbortController | undefined} */ #controller
  /** @type {(() => void)[]} */ #waiters = []
  #session
  #pageSize
  #owner

  /** @param {Session} session @param {number} pageSize @param {TailOwner} owner */
  constructor(session, pageSize, owner) {
    this.#session = session
    this.#pageSize = pageSize
    this.#owner = owner
    this.transcript = new Transcript(session)
  }

  get isActive() {
    return this.#controller !== undefined
  }

  /** Whether the transcript has the newest messages and the active run, as far as the page can know. */
  get isCurrent() {
    return this.isLoaded && !this.isLoading && !this.#error && this.#runSearches === 0
  }

  get isRunActive() {
    return Boolean(this.transcript.activeRunSeq || this.transcript.activeAnswer)
  }

  /** Returns the tail's error once, unless `until` has thrown it. */
  takeError() {
    const error = this.#isErrorReported ? undefined : this.#error
    if (error) this.#isErrorReported = true
    return error
  }

  start() {
    if (this.isActive || this.#session.client.signal.aborted) return
    // After a pause, the page keeps the older messages that it has loaded.
    const firstPosition = this.isPaused ? this.transcript.entries[0]?.position : undefined
    this.#error = undefined
    this.#isErrorReported = false
    this.isPaused = false

    const { signal } = (this.#controller = new AbortController())
    this.#follow(firstPosition, signal)
      .catch(error => {
        if (!signal.aborted) this.#fail(error)
      })
      .finally(() => {
        if (signal.aborted) return
        this.#controller = undefined
        this.#owner.onChange()
      })
  }

  /** Gives up the connection, and keeps the messages. */
  pause() {
    this.#abort()
    this.isPaused = true
  }

  release() {
    this.#abort()
    this.isPaused = false
    this.isLoaded = false
  }

  /** Releases the tail, and forgets the messages. */
  clear() {
    this.release()
    this.#error = undefined
    this.transcript = new Transcript(this.#session)
  }

  /** Learns of a run whose start the tail has not brought. The tail reports any failure. */
  findRun() {
    const { transcript } = this
    this.#runSearches++
    transcript
      .findRun(this.#controller?.signal)
      .catch(() => {})
      .then(() => {
        this.#runSearches--
        this.foundRunSeq = transcript.activeRunSeq ?? this.foundRunSeq
        this.#owner.onActivity()
      })
  }

  /** Waits for a condition, or fails with the tail. @param {() => unknown} condition @param {AbortSignal} [signal] */
  async until(condition, signal) {
    for (; ; await this.#nextWake()) {
      throwIfAborted(signal)
      if (condition()) return
      if (!this.#error) continue
      this.#isErrorReported = true
      throw this.#error
    }
  }

  /**
   * Waits for a condition, or until a promise has settled. A failure of the tail does not end the wait.
   * @param {() => unknown} condition @param {Promise<unknown>} promise
   */
  async race(condition, promise) {
    let isSettled = false
    const settle = () => {
      isSettled = true
      this.wake()
    }
    promise.then(settle, settle)
    while (!isSettled && !condition()) await this.#nextWake()
  }

  /** Makes every wait check its condition. */
  wake() {
    for (const wake of this.#waiters.splice(0)) wake()
  }

  /** @returns {Promise<void>} */
  #nextWake() {
    return new Promise(resolve => this.#waiters.push(resolve))
  }

  #abort() {
    this.#controller?.abort()
    this.#controller = undefined
    this.isLoading = false
    this.wake()
  }

  /** @param {any} error */
  #fail(error) {
    this.#error = error
    if (!GONE_CODES.includes(error.code)) return
    this.transcript = new Transcript(this.#session)
    this.foundRunSeq = 0
    this.#owner.onGone()
  }

  /** @param {number | undefined} firstPosition of a message that must be loaded @param {AbortSignal} signal */
  async #follow(firstPosition, signal) {
    let pollMs = POLL.msMin
    for (let isMissing = false; ; isMissing = true) {
      try {
        // A request that creates the chat needs the chunks of its answer, which a load would skip.
        if (!isMissing || !this.#owner.hasRequest()) await this.#load(firstPosition, signal)
        for await (const type of this.transcript.follow(signal)) await this.#report(type, signal)
        return
      } catch (/** @type {any} */ error) {
        throwIfAborted(signal)
        if (error?.code !== "session_not_found" || this.transcript.cursor > 0) throw error
      }

      this.isLoaded = true
      this.isLoading = false
      if (isMissing) this.#owner.onActivity()
      else this.#owner.onChange()
      // A request may have created the chat while the last poll was in flight.
      await this.#awaitPoll(this.#owner.hasRequest() ? POLL.msMin : pollMs, signal)
      pollMs = Math.min(pollMs * POLL.growth, POLL.msMax)
    }
  }

  /** @param {number | undefined} firstPosition @param {AbortSignal} signal */
  async #load(firstPosition, signal) {
    throwIfAborted(signal)
    this.isLoading = true
    const transcript = await Transcript.load(this.#session, this.#pageSize, signal)
    const missing = (transcript.entries[0]?.position ?? 0) - (firstPosition ?? Infinity)
    if (missing > 0) await transcript.loadOlder(missing, signal)
    throwIfAborted(signal)

    this.transcript = transcript
    this.isLoaded = true
    this.isLoading = false
    this.findRun()
    this.#owner.onChange()
  }

  /** @param {string | undefined} type see `Transcript.follow` @param {AbortSignal} signal */
  async #report(type, signal) {
    if (type === CHUNK_TYPE) return this.wake()
    if (!type) return this.#owner.onActivity()

    const { transcript } = this
    if (type === REDACTION_TYPE) {
      this.#owner.onRedaction(transcript.redactedIds)
      // The end of a run may be among the redacted events.
      if (transcript.activeRunSeq) this.findRun()
    }
    // Another tab may have edited a message before the loaded pages.
    if (transcript.entries.length === 1) await transcript.loadOlder(this.#pageSize - 1, signal)
    this.#owner.onChange()
  }

  /** @param {number} ms @param {AbortSignal} signal @returns {Promise<void>} */
  #awaitPoll(ms, signal) {
    return new Promise(resolve => {
      const poll = () => {
        clearTimeout(timer)
        signal.removeEventListener("abort", poll)
        pendingPolls.delete(pending)
        resolve()
      }
      const timer = setTimeout(poll, ms)
      const pending = { id: this.#session.id, poll }
      pendingPolls.add(pending)
      signal.addEventListener("abort", poll)
    })
  }
}
