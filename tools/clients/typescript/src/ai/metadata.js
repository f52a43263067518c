/**
 * Applies the `ai.metadata` events of a chat to its messages.
 *
 * @import { UIMessage } from "ai"
 * @import { ShowOptions } from "../core/options.js"
 * @import { Event, Page, Session } from "../../starcite.js"
 */
import { METADATA_TYPE, readEvents } from "./entries.js"

/** @param {unknown} value @returns {value is object} */
export const isObject = value =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** An update applies to every copy of its message, so it may overlap with the writing of one. */
export class MetadataUpdates {
  /** By the message's id and the event's seq. @type {Map<string, Map<number, object>>} */
  #updates = new Map()
  /** The seq after which the stored updates have been read. */
  #readAfter = Infinity
  /** Calls take turns, so that none repeats a read in progress. */
  #loading = Promise.resolve()

  /** @param {Event<any>} event */
  add({ seq, payload: { id, metadata } }) {
    this.#updates.set(id, (this.#updates.get(id) ?? new Map()).set(seq, metadata))
  }

  /** Takes the updates from the newest page of the chat. @param {Page} page */
  addNewest({ events, previous_cursor }) {
    for (const event of events) if (event.type === METADATA_TYPE) this.add(event)
    this.#readAfter = (previous_cursor ?? 1) - 1
  }

  /**
   * Reads the updates of these messages.
   * @param {Session} session @param {{ firstSeq: number }[]} entries @param {ShowOptions} options
   */
  load(session, entries, options) {
    const cursor = entries.reduce((lowest, { firstSeq }) => Math.min(lowest, firstSeq), Infinity)
    const read = async () => {
      if (this.#readAfter <= cursor) return
      for await (const event of readEvents(session, {
        ...options,
        cursor,
        types: [METADATA_TYPE],
      })) {
        if (this.#readAfter < event.seq) break
        this.add(event)
      }
      this.#readAfter = cursor
    }
    return (this.#loading = this.#loading.then(read, read))
  }

  /** @param {UIMessage} message @returns {UIMessage} */
  applyTo(message) {
    const updates = [...(this.#updates.get(message.id) ?? [])].sort(([one], [other]) => one - other)
    if (updates.length === 0) return message
    const own = isObject(message.metadata) ? message.metadata : {}
    return {
      ...message,
      metadata: updates.reduce((all, [, update]) => ({ ...all, ...update }), own),
    }
  }
}
