/**
 * Keeps the messages that a page has sent in its chat, until the stored chat has them.
 *
 * @import { UIMessage } from "ai"
 * @import { MessageDetails } from "./entries.js"
 * @import { Transcript } from "./transcript.js"
 */
import { hasSameParts } from "./messages.js"

/**
 * `seq` is the route's confirmation, and `error` the failure of the request. `seenCalls` is kept for
 * a retry, which may join the queue, and so are `isCut` and `firstVersion`, which the route checks.
 * @typedef {{
 *   message: UIMessage, seenCalls: string[], isCut?: boolean, firstVersion?: number, seq?: number, error?: Error
 * }} Delivery
 */

export class Outbox {
  /** @type {Map<string, Delivery>} */ #deliveries = new Map()
  /** The id of the message that the newest request sent. @type {string | undefined} */ #newestId
  /** The id of the chat's last message. @type {string | undefined} */ #lastId

  /** Whether a further request would clear the error of a message, or send the message again. */
  get isBlocking() {
    return [this.#newestId, this.#lastId].some(id => id !== undefined && this.has(id))
  }

  get isEmpty() {
    return this.#deliveries.size === 0
  }

  /** The ids of the messages whose request has failed. */
  get unsentIds() {
    return [...this.#deliveries.keys()].filter(id => this.findUnsent(id))
  }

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

  /** @param {string} id */
  findUnsent(id) {
    const delivery = this.#deliveries.get(id)
    return delivery?.error ? delivery : undefined
  }

  /**
   * Notes a request. The caller completes the delivery, which only a user's message has.
   * @param {UIMessage | undefined} message the last of the request @param {string[]} [seenCalls]
   * @returns {Delivery | undefined}
   */
  track(message, seenCalls = []) {
    this.#newestId = message?.id
    if (message?.role !== "user") return undefined
    const delivery = { message, seenCalls }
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

  /** Forgets the messages that the page has removed. @param {UIMessage[]} shown */
  retain(shown) {
    for (const id of this.#deliveries.keys()) {
      if (!shown.some(message => message.id === id)) this.#deliveries.delete(id)
    }
  }

  /**
   * A list with all messages of the outbox, after the AI SDK has cut it or has started a new one.
   * @param {UIMessage[]} shown
   */
  restore(shown) {
    this.#newestId = undefined
    const restored = new Map(shown.map(message => [message.id, message]))
    for (const [id, { message }] of this.#deliveries) restored.set(id, message)
    return [...restored.values()]
  }

  /**
   * The stored messages, with the others in their places.
   * @param {UIMessage[]} stored @param {UIMessage[]} shown
   */
  merge(stored, shown) {
    this.retain(shown)
    const merged = [...stored]
    const indexes = new Map(stored.map(({ id }, index) => [id, index]))
    let place = stored.length
    for (const message of [...shown].reverse()) {
      const index = indexes.get(message.id)
      place = Math.min(place, index ?? place)
      if (!this.has(message.id)) continue
      if (index !== undefined) {
        merged[merged.indexOf(stored[index])] = message
        continue
      }
      // The AI SDK takes the message before an answer for its question.
      while (merged[place]?.role === "assistant") place++
      merged.splice(place, 0, message)
    }
    this.#lastId = merged.at(-1)?.id
    return merged
  }
}
