// Ends a request whose node has gone silent.
/** @import { NodeState, Nodes } from "./nodes.js" */

/** How long a node may be quiet while a response or a token is due. */
export const QUIET_MS = 1000
/** The same for an idle stream. The server sends a comment every 5 s, so a healthy node gets no probe. */
export const IDLE_QUIET_MS = 7000
/** How often a request looks for the result of a check, which another request may have started. */
const RESULT_POLL_MS = 100

/** Has the node checked while a request waits for it. A response to any request is a sign of life. @internal */
export class Watchdog {
  #nodes
  #node
  #cut
  #quietMs
  #sentAt = performance.now()
  /** Undefined between waits. @type {number | undefined} */ #waitingSince
  /** @type {any} */ #timer

  /** @param {Nodes} nodes @param {NodeState} node @param {AbortController} cut the request's @param {() => number} quietMs */
  constructor(nodes, node, cut, quietMs) {
    this.#nodes = nodes
    this.#node = node
    this.#cut = cut
    this.#quietMs = quietMs
  }

  start() {
    this.#waitingSince ??= performance.now()
    this.#timer ??= setTimeout(() => this.#look(), QUIET_MS)
  }

  /** Ends a wait with a sign of life. */
  feed() {
    this.#node.heardAt = performance.now()
    this.#waitingSince = undefined
  }

  close() {
    clearTimeout(this.#timer)
  }

  #look() {
    this.#timer = undefined
    if (this.#waitingSince === undefined) return
    const { url, heardAt, silentAt } = this.#node
    if (Math.max(this.#sentAt, heardAt) < silentAt) {
      return this.#cut.abort(new Error(`${url} is silent, and another node responds`))
    }
    const leftMs = Math.max(this.#waitingSince, heardAt) + this.#quietMs() - performance.now()
    if (leftMs <= 0) this.#nodes.check(this.#node, this.#cut.signal)
    this.#timer = setTimeout(
      () => this.#look(),
      leftMs <= 0 ? RESULT_POLL_MS : Math.min(Math.ceil(leftMs), QUIET_MS),
    )
  }
}
