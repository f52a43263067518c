/**
 * Holds the messages that a page sends once the answer before them is complete.
 *
 * @import { ChatRequestOptions, UIMessage } from "ai"
 * @import { Entry, MessageDetails } from "./entries.js"
 */
import { generateId } from "ai"
import { hasSameParts } from "./messages.js"
import { StarciteError } from "../../starcite.js"

const QUEUED_MAX = 100

/**
 * `seenCalls` has the keys of the tool calls that the page showed when the user sent the message.
 * `firstVersion` is the page's version at the first post, if there has been one.
 * @typedef {{ message: UIMessage, options: ChatRequestOptions, seenCalls: string[], firstVersion?: number }} Queued
 */

export class Queue {
  /** Oldest first. Each change replaces the list. @type {UIMessage[]} */ messages = []
  /** @type {Queued[]} */ #all = []

  get isEmpty() {
    return this.#all.length === 0
  }

  /** @returns {Record<string, MessageDetails>} */
  get details() {
    return Object.fromEntries(this.messages.map(({ id }) => [id, { status: "queued" }]))
  }

  /**
   * Whether a message may be sent although it ends these calls. The user must have sent one of the
   * messages while the page showed them all.
   * @param {string[]} openCalls @param {Queued[]} others messages that have left the queue
   */
  mayEnd(openCalls, ...others) {
    return [...others, ...this.#all].some(({ seenCalls }) =>
      openCalls.every(key => seenCalls.includes(key)),
    )
  }

  /**
   * Forgets a retry whose first request has stored the message. If the user has edited it since, it
   * becomes a new message.
   * @param {Entry[]} entries
   */
  prune(entries) {
    for (const queued of this.#all) {
      const { message } = queued
      const stored = entries.find(entry => entry.message.id === message.id)
      if (!stored) continue
      if (hasSameParts(stored.message, message)) {
        this.remove(message.id)
      } else {
        queued.message = { ...message, id: generateId() }
        this.#set(this.#all)
      }
    }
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
