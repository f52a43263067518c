/**
 * The request that a chat is busy with, and the calls of the AI SDK that wait for its end.
 *
 * The AI SDK's `stop()` aborts only its newest call, and any call that ends makes the chat `ready`.
 * A call that has no answer of its own therefore stays open, and passes a stop on.
 */

/** Ends a call without an error, and without an automatic continuation. @param {string} reason */
export const abortError = reason => new DOMException(reason, "AbortError")

/** Lets the AI SDK finish what it has begun. */
export const awaitSdk = () => new Promise(resolve => setTimeout(resolve))

export class ChatRequest {
  #controller = new AbortController()
  /** Aborts with the request's own call, and with any call that waits for it. */
  signal = this.#controller.signal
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
