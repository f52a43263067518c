// Stores each append once and in order.
/** @import { Receipt } from "../../types/api.js" */
/** @import * as options from "./options.js" */
/** @import { Asked, Connection } from "./connection.js" */
import { StarciteError, isInvalid } from "./errors.js"
import { appendKeyed, openingOf } from "./keys.js"
import { Upload } from "./upload.js"
import { unless } from "./waiting.js"
import { BATCH_EVENTS, BATCH_LENGTH, members, numbered, randomId } from "./wire.js"

/** The time between two batches of parts, unless `streamUploads` is set. */
const LINGER_MS = 100
/** So many batches may leave early. An answer's first token often follows a few parts that announce it. */
const EARLY_BATCHES = 2

/**
 * One call of `pipe`. Once it has failed, the writer sends none of its parts, which would leave a gap.
 * @typedef {{ hasFailed: boolean, error?: unknown }} Pipe
 */

/** What takes events: a session, or a run of one. */
export class Writer {
  /** @type {Waiting[]} */ #queue = []
  /** @type {{ id: string, seq: number } | undefined} */ #producer
  /** The latest call's upload, if any. @type {Upload | undefined} */ #upload
  /** @type {Promise<unknown>} */ #uploaded = Promise.resolve()
  /** The pipes that have parts in that upload. @type {Set<Pipe>} */ #pipes = new Set()
  /** When the next batch of parts may leave. */
  #batchDueAt = -Infinity
  /** After a reader's stop, the server ends each upload at its first part. */
  #isStopping = false
  #run
  /** @type {Connection} @internal */ _connection
  /** @type {string} @internal */ _path
  /** Settles once nothing is left to send. @internal */
  _idle = Promise.resolve()

  /** @param {Connection} connection @param {string} path the session's @param {number} [run] @internal */
  constructor(connection, path, run) {
    this._connection = connection
    this._path = path
    this.#run = run
  }

  /** @param {string} method @param {string} rest of the path @param {Asked} [asked] @internal */
  _request(method, rest, asked) {
    return this._connection.request(method, this._path + rest, asked)
  }

  /**
   * Appends an event, once, however often its request must be repeated. Appends are stored in the order of the calls; those
   * that are made while a request is under way are the next batch.
   * @param {string} type @param {options.Members} [payload] @param {options.AppendOptions} [options]
   * @returns {Promise<Receipt>}
   */
  async append(type, payload = {}, { key, expectedSeq, close, signal, ...rest } = {}) {
    const events = [members({ type, payload, ...rest })]
    const [receipt] = await this.#enqueue({ events, key, expectedSeq, close, signal })
    return receipt
  }

  /**
   * Appends 1 to 1,000 events, once. The server stores all of them in a row, or none.
   * @param {readonly options.BatchEvent[]} batch @param {options.BatchOptions} [options]
   * @returns {Promise<Receipt[]>}
   */
  async appendBatch(batch, { key, expectedSeq, close, signal } = {}) {
    const events = batch.map(
      ({ type, payload = {}, actor, metadata, refs, source, ...rest }, place) => {
        const [other] = Object.keys(rest)
        if (other === undefined) return members({ type, payload, actor, metadata, refs, source })
        const message = `In \`events[${place}]\`, \`${other}\` is not a member of an event in a batch`
        throw new StarciteError("invalid_event", message, `POST ${this._path}/append`)
      },
    )
    const opening =
      key !== undefined && 1 < batch.length ? openingOf(batch[0], batch.length) : undefined
    return this.#enqueue({ events, opening, key, expectedSeq, close, signal, isBatch: true })
  }

  /**
   * Appends a part of a stream. The parts of an upload share one promise, which settles only after the upload's end.
   * @param {string} type @param {options.Members} payload @param {Pipe} pipe
   * @returns {Promise<unknown>} @internal
   */
  _appendPart(type, payload, pipe) {
    const json = members({ type, payload })
    if (pipe.hasFailed) return Promise.reject(pipe.error)
    if (this.#upload?.add(json)) {
      this.#pipes.add(pipe)
      return this.#uploaded
    }

    const upload = new Upload()
    const pipes = (this.#pipes = new Set([pipe]))
    if (!upload.add(json)) return this.#enqueue({ events: [json], pipes })
    return (this.#uploaded = this.#enqueue({ events: upload.events, upload, pipes }))
  }

  /** Ends the upload, so that the server acknowledges its parts. @internal */
  _endUpload() {
    this.#upload?.end()
  }

  /**
   * @typedef {options.BatchOptions & { events: string[], opening?: string | undefined, isBatch?: boolean, upload?: Upload, pipes?: Set<Pipe> }} Call
   * @typedef {Call & { isAlone: boolean, resolve: Function, reject: Function }} Waiting
   * @param {Call} call @returns {Promise<Receipt[]>}
   */
  #enqueue(call) {
    const { key, expectedSeq, close, isBatch, signal, upload } = call
    // Later parts must not overtake this call.
    this._endUpload()
    this.#upload = upload
    // Each of these applies to a whole request, so the call cannot share one.
    const isAlone =
      isBatch ||
      key !== undefined ||
      expectedSeq !== undefined ||
      Boolean(close || (upload && this._connection.streamsUploads))
    const receipts = new Promise((resolve, reject) => {
      this.#queue.push({ ...call, isAlone, resolve, reject })
    })
    // By its turn, the event may have gone with an earlier one.
    this._idle = this._idle.then(() => this.#sendNext())
    return unless(signal, receipts)
  }

  async #sendNext() {
    this.#queue = withoutFailedPipes(this.#queue).filter(({ signal }) => !signal?.aborted)
    const upload = this.#queue[0]?.upload
    if (upload?.isOpen && this._connection.streamsUploads === undefined && !this.#streams(upload)) {
      await this.#linger(upload)
    }
    if (upload && this.#streams(upload)) {
      return this.#sendUpload(this.#queue.splice(0, 1)[0], upload)
    }
    let [count, length] = [0, 0]
    const end = this.#queue.findIndex(({ events, isAlone }, place) => {
      count += events.length
      for (const json of events) length += json.length + 100
      return (
        0 < place &&
        (isAlone || this.#queue[0].isAlone || BATCH_EVENTS < count || BATCH_LENGTH < length)
      )
    })
    const batch = this.#queue.splice(0, end === -1 ? Infinity : end)
    for (const call of batch) call.upload?.end()
    await this.#send(batch)
  }

  /** Whether these parts go in a streamed request. Complete ones can share a batch with later calls. @param {Upload} upload */
  #streams(upload) {
    return (
      !this.#isStopping &&
      (this._connection.streamsUploads ?? (upload.isOpen && this._connection.streaming.works))
    )
  }

  /** Lets more parts join a batch. Any other call ends the wait. @param {Upload} upload */
  async #linger(upload) {
    const [dueAt, now] = [this.#batchDueAt, performance.now()]
    // A probe would compete with the first part, and a short answer needs none.
    if (dueAt !== -Infinity) this._connection.probe(`${this._path}/append`)
    if (now < dueAt) await upload.collect(dueAt - now)
    // A wait that has ended early does not lengthen the next.
    this.#batchDueAt =
      Math.min(Math.max(dueAt, now - EARLY_BATCHES * LINGER_MS), performance.now()) + LINGER_MS
  }

  /** @param {Waiting} call @param {Upload} upload */
  async #sendUpload(call, upload) {
    const { streaming } = this._connection
    const { id, seq } = this.#producer ?? { id: randomId(), seq: 1 }
    const query = { run: this.#run, producer_id: id, producer_seq: seq }
    const { response, error } = await this._request("POST", "/append", { query, upload })
      .then(response => ({ response: response ?? {}, error: undefined }))
      .catch(error => ({ response: error.details ?? {}, error }))
    upload.end()
    // A proxy's 400 or 413 does not say what is stored.
    const hasInvalidPart = isInvalid(error) && error.code !== "no_answer"
    const stored = response.events ?? 0
    const rest = upload.events.slice(stored)
    if (response.stop) this.#isStopping = true
    if (!error) {
      streaming.note(
        upload.tries === 1 && !response.stop ? upload.streamedMs : 0,
        response.streamed_ms,
      )
    }
    // The `fetch` may have sent a text in place of the stream.
    if (hasInvalidPart && stored === 0) streaming.revoke()
    this.#producer = { id, seq: seq + stored }
    if (rest.length === 0) return call.resolve([])
    // A reader's stop or an invalid part has ended the upload, and a batch takes the rest. With the same producer, a try that
    // arrives late cannot store the rest again.
    if (!error || hasInvalidPart) return this.#send([{ ...call, events: rest }])
    this.#producer = undefined
    giveUp(call, error)
  }

  /** Sends a call's parts up to the first invalid one. @param {Waiting} call */
  async #sendUntilInvalid(call) {
    /** @type {unknown[]} */ const errors = []
    const reject = (/** @type {unknown} */ refusal) => errors.push(refusal)
    await this.#sendHalves(
      call.events.map(json => ({
        events: [json],
        pipes: call.pipes,
        isAlone: false,
        resolve() {},
        reject,
      })),
    )
    if (errors.length === 0) call.resolve([])
    else call.reject(errors[0])
  }

  /** One event is invalid, so the server has taken none. Halving the batch finds it. @param {Waiting[]} batch */
  async #sendHalves(batch) {
    const half = batch.length >> 1
    await this.#send(batch.slice(0, half))
    await this.#send(batch.slice(half))
  }

  /** @param {Waiting[]} calls @returns {Promise<void>} */
  async #send(calls) {
    const batch = withoutFailedPipes(calls)
    if (batch.length === 0) return
    try {
      const answer = await this.#post(batch)
      const receipts = answer.events ?? [answer]
      for (const { events, resolve } of batch) resolve(receipts.splice(0, events.length))
    } catch (error) {
      // The server may have seen the latest number or not, so another producer goes on.
      this.#producer = undefined
      if (isInvalid(error) && 1 < batch.length) return this.#sendHalves(batch)
      if (isInvalid(error) && batch[0].upload && 1 < batch[0].events.length) {
        return this.#sendUntilInvalid(batch[0])
      }
      for (const call of batch) giveUp(call, error)
    }
  }

  /** The server recognizes a retry by its key, or by the numbers of a producer. @param {Waiting[]} batch */
  async #post(batch) {
    const [call, events] = [batch[0], batch.flatMap(({ events }) => events)]
    // An empty batch has no event to carry its key, and the server refuses it.
    if (call.key === undefined || call.key === null || events.length === 0) {
      const { id, seq } = this.#producer ?? { id: randomId(), seq: 1 }
      this.#producer = { id, seq: seq + events.length }
      return this.#postEvents(call, numbered(events, id, seq), {
        producer_id: id,
        producer_seq: seq,
      })
    }
    return appendKeyed({
      key: call.key,
      events,
      opening: call.opening,
      isBatch: Boolean(call.isBatch),
      run: this.#run,
      hasToken: this._connection.hasToken,
      path: this._path,
      read: query => this._request("GET", "/events", { query }),
      forkedAt: async () => (await this._request("GET", "")).forked_from?.seq ?? 0,
      post: (events, marks) => this.#postEvents(call, events, marks),
    })
  }

  /** @param {Call} call @param {string[]} events @param {Record<string, unknown>} marks identify the first event */
  async #postEvents({ expectedSeq, close, isBatch }, events, marks) {
    const list = () => `"events":[${events.map(json => `{${json}}`)}]`
    const closing = close === undefined ? "" : `${members({ close })},`
    const run = this.#run === undefined ? "" : `"run":${this.#run},`
    const body = run + closing + (isBatch || 1 < events.length ? list() : events[0])
    const post = (expected = "") =>
      this._request("POST", "/append", { body: `{${expected}${body}}` })
    if (expectedSeq === undefined) return post()
    return post(`"expected_seq":${expectedSeq},`).catch(async error => {
      if (error.code !== "expected_seq_conflict" || !error.isUnknown) throw error
      // An earlier try may be what has moved the session on. If so, the server recognizes it.
      const page = await this._request("GET", "/events", {
        query: { cursor: expectedSeq, limit: 1 },
      }).catch(() => Promise.reject(error))
      const isOurs = Object.entries(marks).every(([name, mark]) => page.events[0]?.[name] === mark)
      if (!isOurs) throw Object.assign(error, { isUnknown: false })
      return post()
    })
  }
}

/** @param {Waiting} call @param {unknown} error */
function giveUp({ upload, pipes = new Set(), reject }, error) {
  upload?.end()
  for (const pipe of pipes) {
    if (!pipe.hasFailed) pipe.error = error
    pipe.hasFailed = true
  }
  reject(error)
}

/** Gives up the calls that follow a lost part, and returns the others. @param {Waiting[]} calls */
function withoutFailedPipes(calls) {
  return calls.filter(call => {
    const failed = call.pipes && [...call.pipes].find(({ hasFailed }) => hasFailed)
    if (failed) giveUp(call, failed.error)
    return !failed
  })
}
