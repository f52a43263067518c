/**
 * Remembers the stored questions that a chat shows, to tell which of them the page has removed.
 *
 * @import { UIMessage } from "ai"
 */

/** @param {UIMessage[]} messages */
const questionIds = messages => messages.filter(({ role }) => role === "user").map(({ id }) => id)

export class ShownQuestions {
  /** Oldest first. @type {string[]} */ #ids = []

  /** @param {string} id */
  has(id) {
    return this.#ids.includes(id)
  }

  /** @param {UIMessage[]} stored all that the chat shows */
  replace(stored) {
    this.#ids = questionIds(stored)
  }

  /** @param {UIMessage[]} older */
  prepend(older) {
    this.#ids = [...new Set([...questionIds(older), ...this.#ids])]
  }

  /** @param {string} id */
  append(id) {
    if (!this.has(id)) this.#ids.push(id)
  }

  /** Forgets the questions that are not among the messages. @param {UIMessage[]} shown */
  retain(shown) {
    const kept = new Set(questionIds(shown))
    this.#ids = this.#ids.filter(id => kept.has(id))
  }

  /** @param {Set<string>} ids */
  remove(ids) {
    this.#ids = this.#ids.filter(id => !ids.has(id))
  }

  /**
   * The first of the questions that are missing at the end. An edit of an earlier one would remove
   * messages that the page has kept.
   * @param {UIMessage[]} shown @returns {string | undefined}
   */
  findCut(shown) {
    const kept = new Set(questionIds(shown))
    return this.#ids[this.#ids.findLastIndex(id => kept.has(id)) + 1]
  }
}
