// Chooses the node for each request, and finds out whether a quiet node has failed.
import { StarciteError } from "./errors.js"
import { Streaming } from "./streaming.js"
import { pause, unless } from "./waiting.js"

/** How much earlier than the other nodes a quiet node gets its probe. */
const HEAD_START_MS = 1000
/** When a check ends if no node responds. */
const CHECK_MS_MAX = 5000
/** For so long, a node that has not responded ranks below nodes that have returned errors. */
const AVOID_MS = 10_000
/** For each `fetch`. */
const LISTS_MAX = 100

/** A backend may create a client for each request, so clients share this. @type {WeakMap<object, Map<string, Nodes>>} */
const nodeLists = new WeakMap()

/** What is known about one URL, in times of `performance.now`. @internal */
export class NodeState {
  heardAt = -Infinity
  /** When a check last found it silent. */
  silentAt = -Infinity
  avoidedUntil = -Infinity
  checkDueAt = -Infinity

  /** @param {string} url */
  constructor(url) {
    this.url = url
  }
}

/**
 * The nodes of one list of URLs. It holds no promise, which the requests of a Cloudflare Worker could not share.
 * @internal
 */
export class Nodes {
  #fetch
  #all

  /** @param {typeof globalThis.fetch} fetch @param {string[]} urls */
  constructor(fetch, urls) {
    this.#fetch = fetch
    this.#all = urls.map(url => new NodeState(url))
    /** The node for the next request. */
    this.current = this.#all[0]
    this.streaming = new Streaming()
  }

  /** @param {typeof globalThis.fetch} fetch @param {string[]} urls */
  static of(fetch, urls) {
    /** @type {Map<string, Nodes>} */ const lists = nodeLists.get(fetch) ?? new Map()
    const key = urls.join(" ")
    if (!lists.has(key) && lists.size === LISTS_MAX) lists.delete([...lists.keys()][0])
    const nodes = lists.get(key) ?? new Nodes(fetch, urls)
    nodeLists.set(fetch, lists.set(key, nodes))
    return nodes
  }

  /** Moves on if the node or its network has caused an error. @param {NodeState} node @param {unknown} error */
  noteFailure(node, error) {
    if (!(error instanceof StarciteError)) return
    const isUnreachable =
      error.status === 0 && ["no_answer", "invalid_certificate"].includes(error.code)
    const isProxyTimeout = error.code === "no_answer" && [408, 499].includes(error.status)
    if (!isUnreachable && !isProxyTimeout && error.status < 500) return
    node.avoidedUntil = performance.now() + (isUnreachable ? AVOID_MS : 0)
    // Many requests can fail together, and only the first moves on.
    if (node !== this.current) return
    this.current = this.#all.reduce((best, other) =>
      other.avoidedUntil < best.avoidedUntil ? other : best,
    )
  }

  /**
   * Probes a quiet node, if that is due. The node counts as silent only if another one responds first, despite a later
   * probe. A slow network or a busy client delays all probes alike, and so ends no request. Never rejects.
   * @param {NodeState} node @param {AbortSignal} signal
   */
  async check(node, signal) {
    const beganAt = performance.now()
    if (beganAt < node.checkDueAt) return
    node.checkDueAt = beganAt + CHECK_MS_MAX
    const over = new AbortController()
    /** Resolves after any response: a node with a separate operator's port returns 404. */
    const probe = async (/** @type {NodeState} */ target) => {
      await (
        await this.#fetch.call(undefined, `${target.url}/health/live`, { signal: over.signal })
      ).text()
      target.heardAt = performance.now()
      return target
    }
    const probeOthers = () => Promise.any(this.#all.filter(other => other !== node).map(probe))
    const responded = Promise.any([
      probe(node),
      pause(HEAD_START_MS, over.signal).then(probeOthers),
    ])
    const first = await unless(
      signal,
      Promise.race([responded, pause(CHECK_MS_MAX, over.signal)]),
    ).catch(() => {})
    over.abort()
    const now = performance.now()
    const isSilent = first && first !== node && node.heardAt < beganAt
    // The slower the network, the rarer the probes.
    node.checkDueAt =
      isSilent || signal.aborted ? now : now + 2 * Math.min(now - beganAt, CHECK_MS_MAX)
    if (!isSilent) return
    node.silentAt = now
    node.avoidedUntil = now + AVOID_MS
    if (node === this.current) this.current = first
  }
}
