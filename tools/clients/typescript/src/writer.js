// Stores each append once and in order.
/** @import { Receipt } from "../api.js" */
/** @import * as options from "../options.js" */
/** @import { Asked, Connection } from "./connection.js" */
import { StarciteError, isInvalid } from "./errors.js"
import { Upload } from "./upload.js"
import { unless } from "./waiting.js"
import { BATCH_EVENTS, BATCH_LENGTH, members, randomId } from "./wire.js"

/** What takes events: a session, or a run of one. */
export class Writer {
  /** @type {Waiting[]} */ #queue = []
  /** @type {{ id: string, seq: number } | undefined} */ #producer
  /** The latest call's upload, if any. @type {Upload | undefined} */ #upload
  /** @type {Promise<unknown>} */ #uploaded = Promise.resolve()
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
    const events = [members({ type, payload, ...rest, idempotency_key: key })]
    const [receipt] = await this.#enqueue({ events, key, expectedSeq, close, signal })
    return receipt
  }

  /**
   * Appends 1 to 1,000 events, once. The server stores all of them in a row, or none.
   * @param {readonly options.BatchEvent[]} batch @param {options.BatchOptions} [options]
   * @returns {Promise<Receipt[]>}
   */
  async appendBatch(batch, { key, expectedSeq, close, signal } = {}) {
    const events = batch.map(({ type, payload = {}, actor, metadata, refs, source, ...rest }, place) => {
      const [other] = Object.keys(rest)
      if (other === undefined) return members({ type, payload, actor, metadata, refs, source })
      const message = `In \`events[${place}]\`, \`${other}\` is not a member of an event in a batch`
      throw new StarciteError("invalid_event", message, `POST ${this._path}/append`)
    })
    return this.#enqueue({ events, key, expectedSeq, close, signal, isBatch: true })
  }

  /**
   * Appends a part of a stream. The parts of an upload share one promise, which settles only after the upload's end.
   * @param {string} type @param {options.Members} payload @returns {Promise<unknown>} @internal
   */
  _appendPart(type, payload) {
    const json = members({ type, payload })
    if (this.#upload?.add(json)) return this.#uploaded
    const upload = this._connection.streamsUploads ? new Upload() : undefined
    if (!upload?.add(json)) return this.#enqueue({ events: [json] })
    return (this.#uploaded = this.#enqueue({ events: upload.events, upload }))
  }

  /** Ends the upload, so that the server acknowledges its parts. @internal */
  _endUpload() {
    this.#upload?.end()
  }

  /**
   * @typedef {options.BatchOptions & { events: string[], isBatch?: boolean, upload?: Upload }} Call
   * @typedef {Call & { isAlone: boolean, resolve: Function, reject: Function }} Waiting
   * @param {Call} call @returns {Promise<Receipt[]>}
   */
  #enqueue(call) {
    const { key, expectedSeq, close, isBatch, signal, upload } = call
    // Later parts must not overtake this call.
    this._endUpload()
    this.#upload = upload
    // Each of these applies to a whole request, so the call cannot share one.
    const isAlone = isBatch || key !== undefined || expectedSeq !== undefined || Boolean(close || upload)
    const receipts = new Promise((resolve, reject) => {
      this.#queue.push({ ...call, isAlone, resolve, reject })
    })
    // By its turn, the event may have gone with an earlier one.
    this._idle = this._idle.then(() => this.#sendNext())
    return unless(signal, receipts)
  }

  async #sendNext() {
    this.#queue = this.#queue.filter(({ signal }) => !signal?.aborted)
    let length = 0
    const end = this.#queue.findIndex(({ events, isAlone }, place) => {
      for (const json of events) length += json.length + 100
      return 0 < place && (isAlone || this.#queue[0].isAlone || place === BATCH_EVENTS || BATCH_LENGTH < length)
    })
    const batch = this.#queue.splice(0, end === -1 ? Infinity : end)
    if (batch[0]?.upload) await this.#sendUpload(batch[0], batch[0].upload)
    else if (batch.length !== 0) await this.#send(batch)
  }

  /** @param {Waiting} call @param {Upload} upload */
  async #sendUpload(call, upload) {
    const query = { run: this.#run, producer_id: randomId() }
    const { events = 0, error } = await this._request("POST", "/append", { query, upload })
      .then(({ events }) => ({ events, error: undefined }))
      .catch(error => ({ events: error.details?.events, error }))
    upload.end()
    const rest = upload.events.slice(events)
    if (rest.length === 0) return call.resolve([])
    if (error && !isInvalid(error)) return call.reject(error)
    // A reader's stop or an invalid part has ended the upload, and a batch takes the rest. With the same producer, a try that
    // arrives late cannot store the rest again.
    this.#producer = { id: query.producer_id, seq: events + 1 }
    /** @type {unknown[]} */ const errors = []
    const reject = (/** @type {unknown} */ refusal) => errors.push(refusal)
    await this.#send(rest.map(json => ({ events: [json], isAlone: false, resolve() {}, reject })))
    if (errors.length === 0) call.resolve([])
    else call.reject(errors[0])
  }

  /** @param {Waiting[]} batch @returns {Promise<void>} */
  async #send(batch) {
    try {
      const answer = await this.#post(batch)
      const receipts = answer.events ?? [answer]
      for (const { events, resolve } of batch) resolve(receipts.splice(0, events.length))
    } catch (error) {
      // The server may have seen the latest number or not, so another producer goes on.
      this.#producer = undefined
      if (!isInvalid(error) || batch.length === 1) return batch.forEach(({ reject }) => reject(error))
      // One event is wrong, so the server has taken none. Halving the batch finds it.
      const half = batch.length >> 1
      await this.#send(batch.slice(0, half))
      await this.#send(batch.slice(half))
    }
  }

  /** @param {Waiting[]} batch */
  async #post(batch) {
    const [{ key, expectedSeq, close, isBatch }] = batch
    // The server recognizes a request that comes again by the numbers of a producer, or by a key. With a token it wants a
    // producer in any case, so all who use a key are the same one.
    const producer = key === undefined ? (this.#producer ??= { id: randomId(), seq: 1 }) : { id: key, seq: 1 }
    const isNumbered = key === undefined || isBatch || this._connection.hasToken
    const firstNumber = producer.seq
    const number = () => `,"producer_id":${JSON.stringify(producer.id)},"producer_seq":${producer.seq++}`
    const events = batch.flatMap(call => call.events).map(json => (isNumbered ? json + number() : json))
    const list = () => `"events":[${events.map(json => `{${json}}`)}]`
    const closing = close === undefined ? "" : `${members({ close })},`
    const run = this.#run === undefined ? "" : `"run":${this.#run},`
    const body = run + closing + (isBatch || 1 < events.length ? list() : events[0])
    const post = (expected = "") => this._request("POST", "/append", { body: `{${expected}${body}}` })
    if (expectedSeq === undefined) return post()
    return post(`"expected_seq":${expectedSeq},`).catch(async error => {
      if (error.code !== "expected_seq_conflict" || !error.isUnknown) throw error
      // An earlier try may be what has moved the session on. If so, the server recognizes it.
      const page = await this._request("GET", "/events", { query: { cursor: expectedSeq, limit: 1 } }).catch(() => Promise.reject(error))
      const { producer_id, producer_seq, idempotency_key } = page.events[0] ?? {}
      const isOurs = isNumbered
        ? producer_id === producer.id && producer_seq === firstNumber
        : idempotency_key === key
      if (!isOurs) throw Object.assign(error, { isUnknown: false })
      return post()
    })
  }
}
