/**
 * Keeps the messages that a page has sent in its chat, until the stored chat has them.
 *
 * @import { UIMessage } from "ai"
 * @import { MessageDetails } from "./entries.js"
 * @import { Transcript } from "./transcript.js"
 */
import { hasSameParts } from "./messages.js"

/**
 * `seq` is the route's confirmation, and `error` the failure of the request.
 * @typedef {{ message: UIMessage, seq?: number, error?: Error }} Delivery
 */

export class Outbox {
  /** @type {Map<string, Delivery>} */ #deliveries = new Map()
  /** The id of the message that the newest request sent. @type {string | undefined} */ #newestId
  /** Whether a further request would clear the error of a message, or send the message again. */
  isBlocking = false

  /** @returns {Record<string, MessageDetails>} */
  get details() {
    const entries = Array.from(this.#deliveries, ([id, { error }]) => {
      return [id, error ? { status: "unsent", error } : { status: "sending" }]
    })
    return Object.fromEntries(entries)
  }

  /** @param {string} id */
  has(id) {
    return this.#deliveries.has(id)
  }

  /**
   * Notes a request. The caller completes the delivery, which only a user's message has.
   * @param {UIMessage | undefined} message the last of the request @returns {Delivery | undefined}
   */
  track(message) {
    this.#newestId = message?.id
    if (message?.role !== "user") return undefined
    const delivery = { message }
    this.#deliveries.set(message.id, delivery)
    return delivery
  }

  /** @param {string} id */
  forget(id) {
    this.#deliveries.delete(id)
  }

  /**
   * Forgets the messages that are stored, also those whose confirmation was lost.
   * @param {Pick<Transcript, "entries" | "cursor">} transcript
   */
  prune({ entries, cursor }) {
    for (const [id, { message, seq }] of this.#deliveries) {
      const stored = entries.findLast(entry => entry.message.id === id)?.message
      const isStored = (seq && seq <= cursor) || (stored && hasSameParts(stored, message))
      if (isStored) this.#deliveries.delete(id)
    }
  }

  /**
   * The stored messages, with the others in their places. Forgets those that the page has removed.
   * @param {UIMessage[]} stored @param {UIMessage[]} shown
   */
  merge(stored, shown) {
    for (const id of this.#deliveries.keys()) {
      if (!shown.some(message => message.id === id)) this.#deliveries.delete(id)
    }
    const merged = [...stored]
    const indexes = new Map(stored.map(({ id }, index) => [id, index]))
    let place = stored.length
    for (const message of [...shown].reverse()) {
      const index = indexes.get(message.id)
      place = Math.min(place, index ?? place)
      if (!this.has(message.id)) continue
      if (index === undefined) merged.splice(place, 0, message)
      else merged[merged.indexOf(stored[index])] = message
    }
    this.isBlocking = [this.#newestId, merged.at(-1)?.id].some(id => id && this.has(id))
    return merged
  }
}
