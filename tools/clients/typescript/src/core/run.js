// Holds a run, and writes its answer.
/** @import * as options from "./options.js" */
/** @import { Event, Session } from "./session.js" */
/** @import { Pipe } from "./writer.js" */
import { failureOf } from "./chunks.js"
import { StarciteError, isPassing, kindOf } from "./errors.js"
import { abortError, abortWith } from "./signals.js"
import { unless } from "./waiting.js"
import { BATCH_EVENTS } from "./wire.js"
import { Writer } from "./writer.js"

/** The sole right to write an answer into a session, until `end`. It is renewed in the background. */
export class Run extends Writer {
  #lost = new AbortController()
  #over = new AbortController()

  /** @param {Session} session @param {{ run: number, seq: number, ttlSeconds: number, isNew: boolean }} begun @internal */
  constructor(session, { run, seq, ttlSeconds, isNew }) {
    super(session._connection, session._path, run)
    /** Whether no earlier request with its key had begun it. @internal */
    this._isNew = isNew
    this.id = run
    /** The seq of its `run.started` event. */
    this.seq = seq
    /** Whether a reader has asked to stop. */
    this.isStopped = false
    /** Aborts when a reader asks to stop, or when the run is lost. Give it to the model's call. */
    this.signal = this.#lost.signal
    const { signal } = this.#over
    const timer = setInterval(() => this.#renew(), ttlSeconds * 333)
    signal.addEventListener("abort", () => clearInterval(timer))
    const events = session.follow({ cursor: seq, types: ["run.*"], signal })
    const watch = async () => {
      while (!(await events.next()).done) await this.#renew()
    }
    // A token that may only append cannot follow, and learns it when the run is renewed.
    watch().catch(error => this.#noteClose(error))
  }

  /** Vue wraps no object with a tag of its own in a proxy, which could not read private members. @internal */
  get [Symbol.toStringTag]() {
    return "Run"
  }

  /** A closed client cannot renew the run, which then times out. @param {any} error */
  #noteClose(error) {
    if (error?.code !== "client_closed") return
    abortWith(this.#lost, error)
    this.#over.abort()
  }

  /** Renews the run. The answer says whether to stop, and whether the run is over. */
  async #renew() {
    try {
      const { stop } = await this._request("POST", `/runs/${this.id}/renew`, {
        signal: this.#over.signal,
      })
      if (!stop || this.isStopped) return
      this.isStopped = true
      abortWith(this.#lost, abortError("A reader has stopped the run"))
    } catch (error) {
      this.#noteClose(error)
      const isAway = error instanceof StarciteError && (error.isUnknown || isPassing(error))
      if (!isAway && !this.#over.signal.aborted) abortWith(this.#lost, error)
    }
  }

  /**
   * Appends the parts of a stream as they arrive: an object is a payload, a text becomes `{ text }`, and so do
   * bytes in UTF-8. Skips empty parts. Ends with the stream, or when a reader stops the run. After a part that
   * it could not store, it sends no later one, and throws. After a part whose `type` is `error` or
   * `response.failed`, it throws `model_failed`.
   * @param {AsyncIterable<any> | Iterable<any> | ReadableStream<any>} source @param {{ type?: string | undefined }} [options]
   * @returns the concatenated text
   */
  async pipe(source, { type = "token" } = {}) {
    let [whole, count] = ["", 0]
    /** @type {Promise<unknown>} */ let sent = Promise.resolve()
    /** @type {Pipe} */ const pipe = { hasFailed: false }
    const [parts, decode] = [iterate(source), utf8Decoder(`POST ${this._path}/append`)]
    /** @type {Promise<unknown> | undefined} */ let latest
    const flush = () => (this._endUpload(), sent)
    const consume = async () => {
      let isYielding = false
      try {
        while (!pipe.hasFailed) {
          isYielding = false
          const { done, value } = await parts.next()
          isYielding = !done
          if (this.signal.aborted) return
          const part = done ? decode() : isBytes(value) ? decode(value) : value
          if (done) return
          if ((part ?? "") === "") continue
          const payload = typeof part === "string" ? { text: part } : part
          if (typeof payload.text === "string") whole += payload.text
          const stored = this._appendPart(type, payload, pipe)
          // The writer notes a failure in `pipe`.
          if (stored !== latest) sent = (latest = stored).catch(() => {})
          const failure = failureOf(payload)
          if (failure !== undefined) {
            throw new StarciteError("model_failed", `The model has failed: ${failure}`, "pipe()")
          }
          // A model that is faster than the server waits for it.
          if (++count % BATCH_EVENTS === 0) await flush()
        }
      } finally {
        // Unlike `for await`, this does not wait until the source has closed.
        if (isYielding) (async () => parts.return?.())().catch(() => {})
      }
    }
    try {
      // A model that hangs cannot keep a reader from stopping it.
      await unless(this.signal, consume())
    } catch (error) {
      if (!this.isStopped) throw error
    } finally {
      await flush()
    }
    if (pipe.hasFailed) throw pipe.error
    return whole
  }

  /** Ends the run once all its appends are acknowledged. @param {options.EndOptions} [options] */
  async end({ status = this.isStopped ? "stopped" : "done", reason, signal } = {}) {
    this._endUpload()
    await this._idle
    this.#over.abort()
    // The signal cancels only the wait: without this request, the session would stay locked.
    await unless(
      signal,
      this._request("POST", `/runs/${this.id}/end`, { body: { status, reason } }),
    )
  }

  /** Gives up the handle of a run that another caller writes. @internal */
  _leave() {
    this.#over.abort()
  }

  /** A run that is left without `end` was left by an exception. */
  async [Symbol.asyncDispose]() {
    if (!this.#over.signal.aborted) await this.end({ status: "failed" })
  }
}

/**
 * Whether the server wrote this event to begin, stop or end a run. Any client can append an event
 * of the same type, which means nothing for the run.
 * @param {Pick<Event, "type" | "metadata">} event
 */
export function isRunEvent({ type, metadata = {} }) {
  const hasType = ["run.started", "run.stop_requested", "run.ended"].includes(type)
  return hasType && "starcite_run" in metadata && !("starcite_client" in metadata)
}

/** A redacted event has no metadata. @param {Event<any>} event */
export const isInRun = ({ metadata = {} }) => "starcite_run" in metadata

/**
 * @param {AsyncIterable<any> | Iterable<any> | ReadableStream<any>} source
 * @returns {{ next(): Promise<{ done?: boolean, value?: any }>, return?(): unknown }}
 */
function iterate(source) {
  if ("getReader" in source) {
    // Not every browser can iterate over a stream.
    const reader = source.getReader()
    return { next: () => reader.read(), return: () => reader.cancel() }
  }
  if (Symbol.asyncIterator in source) return source[Symbol.asyncIterator]()
  // The parts may be promises.
  return (async function* () {
    yield* source
  })()
}

/** @param {unknown} part */
const isBytes = part =>
  typeof part === "object" && (ArrayBuffer.isView(part) || kindOf(part) === "ArrayBuffer")

/**
 * Decodes the parts of a stream, between which a character may be cut. A call without bytes ends it.
 * @param {string} request @returns {(bytes?: BufferSource) => string}
 */
function utf8Decoder(request) {
  let [decoder, count] = [/** @type {TextDecoder | undefined} */ (undefined), 0]
  return bytes => {
    if (bytes) decoder ??= new TextDecoder("utf-8", { fatal: true })
    count += bytes?.byteLength ?? 0
    try {
      return decoder?.decode(bytes, { stream: bytes !== undefined }) ?? ""
    } catch (cause) {
      const message = bytes
        ? `The stream is not UTF-8 in the part that ends at byte ${count}`
        : `The stream ends within a UTF-8 character, at byte ${count}`
      throw new StarciteError("invalid_event", message, request, { cause })
    }
  }
}
