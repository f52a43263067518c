// Sends the parts of an answer in one streamed request.
import { BATCH_EVENTS } from "./wire.js"

/** The most characters of an upload. They stay below 1 MB, the limit of many proxies. */
const UPLOAD_LENGTH = 300_000

/** The parts of one streamed request. The server acknowledges them only at its end, so they are kept for a retry. */
export class Upload {
  /** @type {string[]} */ events = []
  length = 0
  #isOpen = true
  #onEnd = () => {}
  /** Resolves when it takes no more parts. @type {Promise<void>} */
  ended = new Promise(resolve => (this.#onEnd = resolve))
  #sentCount = 0
  /** @type {ReadableStreamDefaultController<Uint8Array> | undefined} */ #controller

  /** Takes a part, unless the upload has ended or is full. @param {string} json */
  add(json) {
    if (!this.#isOpen || this.events.length === BATCH_EVENTS || UPLOAD_LENGTH < this.length + json.length) return false
    // All parts of this turn of the event loop share a chunk.
    if (this.#controller && this.#sentCount === this.events.length) soon(() => this.#write())
    this.events.push(json)
    this.length += json.length
    return true
  }

  end() {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.#write()
    this.#controller?.close()
    this.#controller = undefined
    this.#onEnd()
  }

  /**
   * A stream for the first try. A retry sends the parts so far as a text, and later parts go in the next upload.
   * @param {number} durationMsMax only a response shows that the connection is alive
   */
  body(durationMsMax) {
    if (this.#sentCount !== 0) this.end()
    if (!this.#isOpen) return ndjson(this.events)
    // Uploads that start together should not end together.
    const timer = setTimeout(() => this.end(), durationMsMax * (0.5 + Math.random() / 2))
    this.ended.then(() => clearTimeout(timer))
    return new ReadableStream({
      start: controller => {
        this.#controller = controller
        this.#write()
      },
      cancel: () => void (this.#controller = undefined),
    })
  }

  #write() {
    if (!this.#controller || this.#sentCount === this.events.length) return
    this.#controller.enqueue(new TextEncoder().encode(ndjson(this.events.slice(this.#sentCount))))
    this.#sentCount = this.events.length
  }
}

/** @param {string[]} events */
const ndjson = events => `{${events.join("}\n{")}}\n`

/** Browsers have no `setImmediate`. @param {() => void} callback */
const soon = callback => void (globalThis.setImmediate ?? setTimeout)(callback)
