// Finds out whether a request's body reaches the server as it is written. A proxy may buffer it, and so may a `fetch`.
/** @import { Asked } from "./connection.js" */
import { isInvalid } from "./errors.js"
import { pause } from "./waiting.js"
import { randomId, utf8 } from "./wire.js"

const PROBE_PAUSE_MS = 200
/** How long a result is valid. */
const RESULT_MS = 300_000
/** The waits after the first failed probes. A busy server or a slow handshake can look like a buffer. */
const REPROBE_MS = [1000, 10_000]
/** The wait after a probe without a result. A serverless runtime can also abandon one. */
const NO_RESULT_MS = 5000
/** A shorter upload says too little about buffers. */
const EVIDENCE_MS = 1000

/** What is known about uploads to one list of URLs through one `fetch`. @internal */
export class Streaming {
  #worksUntil = 0
  #probeDueAt = 0
  #failures = 0

  get works() {
    return performance.now() < this.#worksUntil
  }

  /** Sends a probe, if one is due. Never rejects. @param {(asked: Asked) => Promise<any>} append sends one request */
  async probe(append) {
    if (this.works || performance.now() < this.#probeDueAt) return
    this.#probeDueAt = performance.now() + NO_RESULT_MS
    const upload = { body: probeBody, length: 0, tries: 1, ended: Promise.resolve() }
    try {
      // Without a `type`, the server rejects the text that some `fetch` sends in place of a stream.
      const response = await append({
        query: { producer_id: randomId(), producer_seq: 1 },
        upload,
        waitMs: PROBE_PAUSE_MS,
      })
      if (PROBE_PAUSE_MS / 2 <= response?.streamed_ms) return this.#confirm()
    } catch (/** @type {any} */ error) {
      if (error?.code === "client_closed") return
      // The server's other refusals concern one user or one session.
      if (error?.status && error.code !== "no_answer" && !isInvalid(error)) return
    }
    this.#probeDueAt = performance.now() + (REPROBE_MS[this.#failures++] ?? RESULT_MS)
  }

  /**
   * Learns from the response to an upload.
   * @param {number} sentMs how long the client streamed @param {number} [receivedMs] the response's `streamed_ms`
   */
  note(sentMs, receivedMs) {
    // A cluster of 0.7.0 that has not recorded its protocol omits the member.
    if (receivedMs === undefined) return this.revoke()
    if (sentMs < EVIDENCE_MS) return
    if (sentMs / 2 <= receivedMs) this.#confirm()
    else this.revoke()
  }

  /** Returns to batches until the next probe succeeds. */
  revoke() {
    this.#worksUntil = 0
  }

  #confirm() {
    this.#worksUntil = performance.now() + RESULT_MS
    this.#failures = 0
  }
}

/** Two blank lines, which store nothing. The pause between them starts once `fetch` has taken the first. */
function probeBody() {
  return new ReadableStream(
    {
      start: controller => controller.enqueue(utf8("\n")),
      async pull(controller) {
        await pause(PROBE_PAUSE_MS)
        controller.enqueue(utf8("\n"))
        controller.close()
      },
    },
    { highWaterMark: 0 },
  )
}
