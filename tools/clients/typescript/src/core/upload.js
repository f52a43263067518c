// Collects the parts of an answer that share a request, and streams them.
import { BATCH_EVENTS, utf8 } from "./wire.js"

/** The most characters of an upload. They stay below 1 MB, the limit of many proxies. */
const UPLOAD_LENGTH = 300_000

/** The parts of one request. The server acknowledges a stream only at its end, so they are kept for a retry. */
export class Upload {
  /** @type {string[]} */ events = []
  length = 0
  isOpen = true
  /** How many requests have carried it. */
  tries = 0
  /** The time from the stream's start to its latest chunk. */
  streamedMs = 0
  #onEnd = () => {}
  /** Resolves when it takes no more parts. @type {Promise<void>} */
  ended = new Promise(resolve => (this.#onEnd = resolve))
  #sentCount = 0
  #startedAt = 0
  /** Whether `fetch` waits for a chunk. Parts that arrive while it is busy share the next one. */
  #isWanted = false
  /** @type {ReadableStreamDefaultController<Uint8Array> | undefined} */ #controller

  /** Takes a part, unless the upload has ended or is full. @param {string} json */
  add(json) {
    if (
      !this.isOpen ||
      this.events.length === BATCH_EVENTS ||
      UPLOAD_LENGTH < this.length + json.length
    ) {
      return false
    }
    this.events.push(json)
    this.length += json.length
    if (this.#isWanted) this.#write()
    return true
  }

  end() {
    if (!this.isOpen) return
    this.isOpen = false
    this.#write()
    this.#controller?.close()
    this.#controller = undefined
    this.#onEnd()
  }

  /** Resolves at its end, or after a time. @param {number} ms @returns {Promise<void>} */
  collect(ms) {
    return new Promise(resolve => {
      const timer = setTimeout(resolve, ms)
      this.ended.then(() => resolve(clearTimeout(timer)))
    })
  }

  /**
   * A stream for the first try. A retry sends the parts so far as a text, and later parts go in the next upload.
   * @param {number} durationMsMax only a response shows that the connection is alive
   */
  body(durationMsMax) {
    if (this.tries++ !== 0) this.end()
    if (!this.isOpen) return this.#lines(0)
    // Uploads that start together should not end together.
    this.collect(durationMsMax * (0.5 + Math.random() / 2)).then(() => this.end())
    this.#startedAt = performance.now()
    return new ReadableStream(
      {
        start: controller => void (this.#controller = controller),
        pull: () => {
          this.#isWanted = true
          this.#write()
        },
        cancel: () => void (this.#controller = undefined),
      },
      { highWaterMark: 0 },
    )
  }

  #write() {
    if (!this.#controller || this.#sentCount === this.events.length) return
    const text = this.#lines(this.#sentCount)
    this.streamedMs = performance.now() - this.#startedAt
    this.#sentCount = this.events.length
    this.#isWanted = false
    this.#controller.enqueue(utf8(text))
  }

  /** @param {number} first */
  #lines(first) {
    let text = ""
    for (let place = first; place < this.events.length; place++) text += `{${this.events[place]}}\n`
    return text
  }
}
