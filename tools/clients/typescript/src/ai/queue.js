/**
 * Holds the messages that a page sends once no run is active.
 *
 * @import { ChatRequestOptions, UIMessage } from "ai"
 * @import { MessageDetails } from "./entries.js"
 */
import { StarciteError } from "../../starcite.js"

const QUEUED_MAX = 100

/** @typedef {{ message: UIMessage, options: ChatRequestOptions }} Queued */

export class Queue {
  /** Oldest first. Each change replaces the list. @type {UIMessage[]} */ messages = []
  /** @type {Queued[]} */ #all = []

  /** @returns {Record<string, MessageDetails>} */
  get details() {
    return Object.fromEntries(this.messages.map(({ id }) => [id, { status: "queued" }]))
  }

  /** @param {Queued} queued @returns {Error | undefined} why the queue has not taken it */
  push(queued) {
    if (QUEUED_MAX <= this.#all.length) {
      const cause = `${QUEUED_MAX} messages are queued already`
      return new StarciteError("queue_full", cause, "sendMessage()")
    }
    this.#set([...this.#all, queued])
  }

  /** Takes back a message that the route has refused for now. @param {Queued} queued */
  unshift(queued) {
    this.#set([queued, ...this.#all])
  }

  /** @returns {Queued | undefined} */
  shift() {
    const [first, ...rest] = this.#all
    if (first) this.#set(rest)
    return first
  }

  /** @param {string} id @returns whether the message was queued */
  remove(id) {
    const { length } = this.#all
    this.#set(this.#all.filter(({ message }) => message.id !== id))
    return this.#all.length < length
  }

  /** @param {Queued[]} all */
  #set(all) {
    this.#all = all
    this.messages = all.map(({ message }) => message)
  }
}
