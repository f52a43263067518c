// Consumes a feed.
/** @import { JsonObject } from "../../types/api.js" */
/** @import * as options from "./options.js" */
/** @import { Connection } from "./connection.js" */
/** @import { Event, SessionRecord } from "./session.js" */
import { SUBSCRIPTIONS, StarciteError, isPassing } from "./errors.js"
import { throwIfAborted } from "./signals.js"
import { pause } from "./waiting.js"
import { randomId } from "./wire.js"

/**
 * A change from a feed. `key` is the same for each repetition of the change, and `created_at` tells its session from
 * others that have had the id. `deliveries` counts the deliveries of its batch, from 1.
 * @template [Payload=JsonObject]
 * @typedef {{ key: string, session_id: string, created_at: string, cursor: string, deliveries: number } & (
 *   | { kind: "session", session: SessionRecord }
 *   | { kind: "event", session: SessionRecord, event: Event<Payload> }
 *   | { kind: "redacted", session: SessionRecord, ranges: { from: number, to: number }[] }
 *   | { kind: "deleted" }
 * )} FeedChange
 */

/** How long the server holds a claim while a feed has no changes. */
const FEED_WAIT_MS = 10_000
/** The longest pause between two acknowledgements within a batch, and how long a worker tries to hand a batch back. */
const [FEED_ACK_MS, FEED_RELEASE_MS] = [1000, 2000]

/**
 * Creates a feed unless it exists, and yields its changes, batch after batch.
 * @param {Connection} connection @param {string} name @param {options.FeedOptions} [options]
 * @returns {AsyncGenerator<FeedChange<any>, void, void>}
 */
export async function* readFeed(
  connection,
  name,
  { leaseSeconds, worker = randomId(), signal, ...others } = {},
) {
  const path = SUBSCRIPTIONS + encodeURIComponent(name)
  const settings = {
    ...others,
    type: "feed",
    lease_ttl_ms: leaseSeconds && Math.round(leaseSeconds * 1000),
  }
  await connection.request("PUT", path, { body: settings, signal })
  const claim = { body: { worker, wait_ms: FEED_WAIT_MS }, waitMs: FEED_WAIT_MS, signal }
  for (;;) {
    const batch = await connection.request("POST", `${path}/claim`, claim).catch(error => {
      if (error?.code !== "already_claimed" && !isUnavailable(error)) throw error
      return pause(100, signal)
    })
    if (batch) yield* new Lease(connection, path, batch, signal).changes()
  }
}

/** A worker's right to one batch of a feed. It is renewed in the background, with the worker's progress. @internal */
class Lease {
  #connection
  #path
  #batch
  #signal
  #heldUntil
  #ackMs
  #ackDueAt
  #hasEnded = false
  /** The cursor of the last change that the worker has handled. @type {string | undefined} */
  #through
  /** The last such cursor that the server has received. It counts even after the lease has ended. @type {string | undefined} */
  #reported

  /** @param {Connection} connection @param {string} path the feed's @param {any} batch @param {AbortSignal} [signal] */
  constructor(connection, path, batch, signal) {
    this.#connection = connection
    this.#path = path
    this.#batch = batch
    this.#signal = signal
    this.#heldUntil = performance.now() + batch.lease_ttl_ms
    this.#ackMs = Math.min(FEED_ACK_MS, batch.lease_ttl_ms / 3)
    this.#ackDueAt = performance.now() + this.#ackMs
  }

  /** Yields the changes until the batch is done, or another worker may have it. */
  async *changes() {
    const [signal, over] = [this.#signal, new AbortController()]
    const sessions = new Map(
      this.#batch.sessions.map((/** @type {SessionRecord} */ one) => [one.id, one]),
    )
    this.#keepRenewing(over.signal).catch(() => {})
    try {
      for (const change of this.#batch.changes) {
        throwIfAborted(signal)
        this.#connection.closing.throwIfClosed()
        // A worker that blocks the event loop also blocks the renewals in the background.
        const isDue = Math.min(this.#ackDueAt, this.#heldUntil) <= performance.now()
        if (!this.#hasEnded && isDue) await this.#acknowledge(false, signal)
        if (this.#hasEnded || this.#heldUntil <= performance.now()) return
        change.deliveries = this.#batch.deliveries
        yield change.kind === "deleted"
          ? change
          : { ...change, session: sessions.get(change.session_id) }
        this.#through = change.cursor
      }
      await this.#acknowledge(true, signal)
      this.#hasEnded = true
    } finally {
      over.abort()
      // If this fails, the lease expires.
      if (!this.#hasEnded || this.#reported !== this.#through) await this.#release().catch(() => {})
    }
  }

  /** Ends with any lasting error, which the loop's next request reports. @param {AbortSignal} signal */
  async #keepRenewing(signal) {
    while (!this.#hasEnded) {
      await pause(this.#ackMs, signal)
      await this.#acknowledge(false, signal)
    }
  }

  /** @param {boolean} done @param {AbortSignal} [signal] */
  async #acknowledge(done, signal) {
    const [sentAt, through] = [performance.now(), this.#through]
    try {
      await this.#report("ack", done, signal)
      this.#heldUntil = sentAt + this.#batch.lease_ttl_ms
      this.#reported = through
    } catch (/** @type {any} */ error) {
      if (error?.code === "fenced") [this.#hasEnded, this.#reported] = [true, through]
      else if (!isUnavailable(error)) throw error
    }
    this.#ackDueAt = performance.now() + this.#ackMs
  }

  /** Hands the rest of the batch to the next worker. */
  async #release() {
    const timeout = new AbortController()
    const timer = setTimeout(() => timeout.abort(), FEED_RELEASE_MS)
    try {
      for (const action of ["ack", "release"]) await this.#report(action, false, timeout.signal)
    } finally {
      clearTimeout(timer)
    }
  }

  /** @param {string} action @param {boolean} done @param {AbortSignal} [signal] */
  #report(action, done, signal) {
    const { wake_id, generation, token } = this.#batch
    const body = { wake_id, generation, through: this.#through, done }
    return this.#connection.request("POST", `${this.#path}/${action}`, { body, token, signal })
  }
}

/** Whether the server is unavailable, which a feed waits out without a time limit. @param {unknown} error */
const isUnavailable = error =>
  error instanceof StarciteError && error.code !== "no_token" && isPassing(error)
