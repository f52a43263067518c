/**
 * The request that a chat is busy with, and the calls of the AI SDK that wait for its end.
 *
 * The AI SDK's `stop()` aborts only its newest call, and any call that ends makes the chat `ready`.
 * A call that has no answer of its own therefore stays open, and passes a stop on. It ends with an
 * `AbortError`, which causes neither an error nor an automatic continuation.
 */

/** Lets the AI SDK finish what it has begun. */
export const awaitSdk = () => new Promise(resolve => setTimeout(resolve))

export class ChatRequest {
  #controller = new AbortController()
  /** Aborts with the request's own call, and with any call that waits for it. */
  signal = this.#controller.signal
  /**
   * A seq in the run that the request shows or awaits, which is the run that a stop ends.
   * @type {number | Promise<number | undefined> | undefined}
   */
  runSeq
  /** Whether the AI SDK has made a newer call that has a request of its own. */
  isReplaced = false
  /** Whether the chat has lost its copy of the answer that this request streams. */
  isRepaintDue = false
  /** @type {(() => void)[]} */ #waiting = []
  #isEnding = false

  /** @param {AbortSignal | undefined} signal */
  constructor(signal) {
    this.#abortWith(signal)
  }

  get hasWaitingCalls() {
    return 0 < this.#waiting.length
  }

  abort() {
    this.#controller.abort()
  }

  /** Resolves just before the request ends. @param {AbortSignal} [signal] of the waiting call */
  async wait(signal) {
    if (this.#isEnding) return
    this.#abortWith(signal)
    await new Promise(resolve => this.#waiting.push(() => resolve(undefined)))
  }

  /** The waiting calls end first, or they would overwrite the request's status and error. */
  async endWaitingCalls() {
    this.#isEnding = true
    if (!this.hasWaitingCalls) return
    for (const end of this.#waiting.splice(0)) end()
    await awaitSdk()
  }

  /** @param {AbortSignal | undefined} signal */
  #abortWith(signal) {
    if (signal?.aborted) this.abort()
    else signal?.addEventListener("abort", () => this.abort(), { once: true })
  }
}
