/**
 * Times the retries of a request that carried a page's approvals and tool outputs. The route
 * continues each version of an answer once, so a retry cannot run a tool twice.
 *
 * @import { ChatRequestOptions } from "ai"
 */

const DELAY = { msMin: 1000, msMax: 30_000 }

export class Resend {
  /**
   * A request that the route has `refused` is not retried.
   * @type {"none" | "waiting" | "due" | "refused"}
   */
  state = "none"
  /** Those of the failed request. @type {ChatRequestOptions} */ options = {}
  #delayMs = DELAY.msMin
  /** @type {ReturnType<typeof setTimeout> | undefined} */ #timer

  /** @param {ChatRequestOptions} options @param {() => void} onDue */
  schedule({ headers, body, metadata }, onDue) {
    clearTimeout(this.#timer)
    this.state = "waiting"
    this.options = { headers, body, metadata }
    this.#timer = setTimeout(() => {
      this.state = "due"
      onDue()
    }, this.#delayMs)
    this.#delayMs = Math.min(2 * this.#delayMs, DELAY.msMax)
  }

  /** @param {"none" | "refused"} [state] */
  cancel(state = "none") {
    clearTimeout(this.#timer)
    this.state = state
    this.#delayMs = DELAY.msMin
  }
}
