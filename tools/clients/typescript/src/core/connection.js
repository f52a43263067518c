// Sends requests and reads streams, and retries both.
/** @import * as options from "./options.js" */
/** @import { NodeState } from "./nodes.js" */
import { Closing } from "./closing.js"
import { fetchLean } from "./dispatch.js"
import { StarciteError, foreign, isPassing, refused, unanswered } from "./errors.js"
import { Nodes } from "./nodes.js"
import { throwIfAborted } from "./signals.js"
import { Silence } from "./silence.js"
import { Tokens } from "./tokens.js"
import { onAbort, pause, unless } from "./waiting.js"
import { IDLE_QUIET_MS, QUIET_MS, Watchdog } from "./watchdog.js"
import { parsed } from "./wire.js"

/** How long a stream may take to open before the client checks whether `fetch` can stream. */
const STREAM_CHECK_MS = 1000
/** A request fails after so many unverifiable certificates in a row, or one for each URL. A balancer may have better nodes. */
const CERTIFICATE_TRIES = 3

/** @type {object | undefined} */ let streamOptions

/** Sends requests, and retries them where that helps. */
export class Connection {
  #options
  #tokens
  #hasWatchdogs
  /** Whether responses of `fetch` have a `body`; unknown before the first. @type {boolean | undefined} */
  #canStream
  /** @internal */
  closing = new Closing()

  /** @param {string[]} urls @param {options.ClientOptions} options */
  constructor(urls, options) {
    // Only browsers and React Native name a product. A backend is near its server, where gzip costs more than it saves.
    const {
      retryMs = 30_000,
      silenceMs = 15_000,
      compression = globalThis.navigator?.product !== undefined,
    } = options
    this.#options = { urls, retryMs, silenceMs, compression, fetch: options.fetch }
    // A single URL may be a balancer's, where a probe can reach any node.
    this.#hasWatchdogs = 1 < urls.length && options.silenceMs === undefined
    this.#tokens = new Tokens(options.token, Math.max(retryMs, silenceMs))
    this.hasToken = options.token !== undefined
    /** Undefined if the client finds that out. */
    this.streamsUploads =
      options.streamUploads === undefined ? undefined : Boolean(options.streamUploads)
  }

  close() {
    this.#tokens.clear()
    this.closing.close()
  }

  /** @internal */
  get streaming() {
    return this.#nodes.streaming
  }

  /** Whether requests go without TLS, and so from a browser over HTTP/1.1. @internal */
  get isPlainHttp() {
    const scheme = /^\s*(https?:)/i.exec(this.#nodes.current.url)?.[1]
    return (scheme ?? globalThis.location?.protocol)?.toLowerCase() === "http:"
  }

  get #nodes() {
    return Nodes.of(this.#options.fetch ?? globalThis.fetch, this.#options.urls)
  }

  /** The token of the next request, if the client has one. @internal */
  async token() {
    for (const tries = { count: 0 }; ;) {
      try {
        return (await this.#tokens.get()).token
      } catch (error) {
        await this.#recover(error, tries)
      }
    }
  }

  /** Finds out in the background whether uploads stream, unless that is known. @param {string} path of an append @internal */
  probe(path) {
    this.streaming.probe(asked => {
      const { signal, unlink } = this.closing.link()
      return this.#requestOnce("POST", path, { ...asked, signal }).finally(unlink)
    })
  }

  /**
   * @typedef {Record<string, string | number | boolean | readonly string[] | undefined>} Query
   * @typedef {object} Asked
   * @property {Query} [query]
   * @property {object | string} [body]
   * @property {{ body(durationMsMax: number): ReadableStream | string, length: number, tries: number, ended: Promise<void> }} [upload]
   *   in place of `body`
   * @property {string} [accept]
   * @property {AbortSignal} [signal]
   * @property {boolean} [needsResponse] whether a request that has been sent outlives `signal`
   * @property {number} [silenceMs]
   * @property {number} [waitMs] how long the server may hold the request before it responds
   * @property {() => boolean} [isInAnswer] whether a stream expects the tokens of an answer
   * @property {string} [token] in place of the client's
   * @property {(createdAt?: string) => void} [onLife] gets the life that a response names
   * @property {(status: number) => void} [onStatus] gets the status of each response
   */
  /**
   * Sends a request until it is answered, which must do no harm if it is carried out twice.
   * @param {string} method @param {string} path @param {Asked} [asked]
   * @returns {Promise<any>} nothing if the answer is empty
   */
  async request(method, path, asked = {}) {
    const { signal, unlink } = this.closing.link(asked.signal)
    try {
      return await this.#requestWithRetries(method, path, { ...asked, signal })
    } finally {
      unlink()
    }
  }

  /** @param {string} method @param {string} path @param {Asked} asked */
  async #requestWithRetries(method, path, asked) {
    for (let tries = { count: 0 }, isFirst = true; ; isFirst = false) {
      try {
        return await this.#requestOnce(method, path, asked)
      } catch (/** @type {any} */ error) {
        if (asked.upload && isFirst && error?.code === "no_answer") {
          this.streaming.revoke()
          // A proxy that rejects a stream, as with 411, may accept the retry's whole body.
          if (!isPassing(error)) continue
        }
        await this.#recover(error, tries, asked.signal)
      }
    }
  }

  /** @param {string} method @param {string} path @param {Asked} asked */
  async #requestOnce(method, path, asked) {
    let json = ""
    const node = this.#nodes.current
    try {
      for await (const piece of this.#send(node, method, path, asked)) json += piece
    } catch (error) {
      // A `fetch` or a proxy that cannot stream fails at every node. The retry has a whole body.
      if (!asked.upload || 1 < asked.upload.tries) this.#nodes.noteFailure(node, error)
      throw error
    }
    const answer = parsed(json)
    if (answer || !json) return answer
    throw foreign(`${method} ${path}`, 200, json)
  }

  /**
   * Server-sent events, over as many connections as it takes. The caller changes `query` to go on where one has ended.
   * `onOpen` gets the life that a connection names, before its first event.
   * After the server has ended a stream, the next connection waits for a random part of `spreadMs`.
   * @param {string} path
   * @param {Asked & { onOpen?: (createdAt?: string) => void, hasBegun?: boolean, spreadMs?: number }} asked
   */
  async *listen(path, { query, signal: own, onOpen, hasBegun, isInAnswer, spreadMs }) {
    const { signal, unlink } = this.closing.link(own)
    try {
      for (const tries = /** @type {Tries} */ ({ count: 0, hasBegun }); ;) {
        let [isOpen, named] = [false, /** @type {string | undefined} */ (undefined)]
        /** @type {Asked} */
        const asked = {
          query,
          signal,
          isInAnswer,
          accept: "text/event-stream",
          onLife: life => (named = life),
        }
        const node = this.#nodes.current
        /** @type {unknown} */ let failure
        let hasExpired = false
        try {
          const frames = frameParser()
          reading: for await (const piece of this.#send(node, "GET", path, asked)) {
            for (const frame of frames(piece)) {
              const refusal = frame.comment && /^(\w+): (.*)/.exec(frame.comment)
              // EventSource gives up at any status but 200, so the server refuses for now in this way.
              if (refusal) {
                throw new StarciteError(refusal[1], refusal[2], `GET ${path}`, { status: 503 })
              }
              if (frame.event === "token_expired") {
                this.#tokens.drop()
                hasExpired = true
                break reading
              }
              // A named event ends a tail, and the 204 that stands for one names no life.
              if (!isOpen && !frame.event) onOpen?.(named)
              isOpen = tries.hasBegun = true
              if (!frame.retry) {
                tries.count = 0
                tries.since = tries.hasNewToken = undefined
              }
              this.closing.throwIfClosed()
              yield frame
            }
          }
          if (spreadMs && isOpen && !hasExpired) await pause(spreadMs * Math.random(), signal)
          // A healthy node ends streams too, as when a token expires.
          failure = new StarciteError("no_answer", "The stream has ended", `GET ${path}`)
        } catch (error) {
          this.#nodes.noteFailure(node, error)
          failure = error
        }
        await this.#recover(failure, tries, signal)
      }
    } finally {
      unlink()
    }
  }

  /**
   * Waits for the time of another try, or throws the error if that is of no use. A stream that has begun has no time limit.
   * @typedef {{ count: number, since?: number, hasNewToken?: boolean, isUnknown?: boolean, hasBegun?: boolean, unverified?: number }} Tries
   * @param {unknown} error @param {Tries} tries @param {AbortSignal} [signal]
   */
  async #recover(error, tries, signal) {
    throwIfAborted(signal)
    if (!(error instanceof StarciteError)) throw error
    const lacksToken = error.code === "no_token"
    if (lacksToken && !this.#tokens.canRenew) throw error
    const isStale = error.status === 401 && this.#tokens.canRenew && !tries.hasNewToken
    if (isStale) return void (tries.hasNewToken = true)
    error.isUnknown = tries.isUnknown ||= error.isUnknown
    // The token's function has used another client, which has had its own retries.
    if (
      lacksToken &&
      !tries.hasBegun &&
      error.cause instanceof StarciteError &&
      isPassing(error.cause)
    ) {
      throw error
    }
    tries.unverified = error.code === "invalid_certificate" ? (tries.unverified ?? 0) + 1 : 0
    if (
      !tries.hasBegun &&
      Math.max(CERTIFICATE_TRIES, this.#options.urls.length) <= tries.unverified
    ) {
      throw error
    }
    // The time that a stream has waited for the server does not count against the token's function.
    tries.since = tries.hasBegun && !lacksToken ? undefined : (tries.since ?? Date.now())
    const wait =
      Math.min(5000, error.retryAfterMs) +
      Math.min(5000, 100 * 2 ** tries.count++) * (0.5 + Math.random() / 2)
    const isLate = (tries.since ?? Infinity) + this.#options.retryMs < Date.now() + wait
    if (!isPassing(error) || isLate) throw error
    await pause(wait, signal)
  }

  /**
   * Sends a request once, and yields the answer as it comes.
   * @param {NodeState} node @param {string} method @param {string} path @param {Asked} asked @internal
   */
  async *#send(
    node,
    method,
    path,
    { query = {}, body, upload, accept, signal, onLife, waitMs = 0, ...own },
  ) {
    throwIfAborted(signal)
    const { url } = node
    const { compression } = this.#options
    const fetch =
      this.#options.fetch ?? (accept || upload || compression ? globalThis.fetch : fetchLean)
    const { silenceMs = this.#options.silenceMs, needsResponse, isInAnswer } = own
    const { token, drop } =
      own.token === undefined ? await this.#tokens.get(signal) : { token: own.token }
    const text = typeof body === "object" ? JSON.stringify(body) : body
    const search = new URLSearchParams()
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined) search.set(name, String(value))
    }
    /** @type {Record<string, string>} */
    const headers = {
      ...(text && { "content-type": "application/json" }),
      ...(accept && { accept }),
    }
    if (token !== undefined) headers.authorization = `Bearer ${token}`
    if (!compression) headers["accept-encoding"] = "identity"
    if (upload) headers["content-type"] = "application/x-ndjson"
    const content = upload?.body(silenceMs / 3) ?? text
    const streaming = typeof content === "object" && (streamOptions ??= findStreamOptions())

    const [request, cut] = [`${method} ${path}`, new AbortController()]
    const silence = new Silence(ms => cut.abort(new Error(`Nothing has come for ${ms} ms`)))
    /** @type {<T>(promise: Promise<T>, ms?: number) => Promise<T>} */
    const within = (promise, ms = silenceMs) => (
      silence.start(ms),
      unless(needsResponse ? undefined : signal, promise)
    )
    let [refusal, isRead] = ["", false]
    /** @type {Response} */ let response
    const quietMs = () =>
      accept && response && !isInAnswer?.() ? IDLE_QUIET_MS : QUIET_MS + waitMs
    const watchdog = this.#hasWatchdogs ? new Watchdog(this.#nodes, node, cut, quietMs) : undefined
    throwIfAborted(signal)
    // This also ends a stream that nobody reads at the moment.
    const forget = onAbort(needsResponse ? undefined : signal, () => cut.abort())
    try {
      watchdog?.start()
      const sent = fetch(`${url}${path}?${search}`, {
        method,
        headers,
        body: content,
        signal: cut.signal,
        ...streaming,
      })
      // The server owes no response before the end of the body.
      if (upload) await Promise.race([sent, upload.ended])
      const opened = accept
        ? Promise.race([sent, this.#failUnlessStreaming(url, request, cut.signal)])
        : sent
      // A slow line may take a second for 50 KB.
      response = await within(opened, silenceMs + waitMs + ((upload ?? text)?.length ?? 0) / 50)
      this.#noteBody(response)
      if (accept && response.status === 200 && !hasBody(response)) throw noStreaming(request)
      own.onStatus?.(response.status)
      onLife?.(response.headers.get("starcite-created-at") ?? undefined)
      const read = textReader(response)
      for (let piece; (piece = await within(read())) !== undefined;) {
        // The timeout runs only while a caller waits.
        silence.stop()
        watchdog?.feed()
        if (response.ok) yield piece
        else refusal += piece
        watchdog?.start()
      }
      isRead = true
      // So the server tells an EventSource that nothing follows.
      if (response.status === 204 && accept) {
        yield 'event: closed\ndata: {"reason":"session_closed"}\n\n'
      }
      if (response.ok) return
    } catch (/** @type {any} */ cause) {
      throwIfAborted(signal)
      if (cause instanceof StarciteError) throw cause
      // Only a page or the application's own `fetch` can complete a relative URL.
      const isRelative = !/^\s*https?:/i.test(url) && !globalThis.location && !this.#options.fetch
      if (isRelative || cause.cause?.code === "ERR_INVALID_URL") {
        throw new StarciteError(
          "invalid_url",
          `"${url}" is not a URL such as http://127.0.0.1:4000`,
          request,
          { cause },
        )
      }
      throw unanswered(request, url, cause)
    } finally {
      forget()
      silence.close()
      watchdog?.close()
      // An abort is expensive. It would find nothing to end after a plain request's response.
      if (!isRead || fetch !== fetchLean) cut.abort()
    }
    if (response.status === 401) drop?.()
    const retryAfterMs = 1000 * Number(response.headers.get("retry-after")) || 0
    throw Object.assign(refused(request, response.status, refusal), { retryAfterMs })
  }

  /** @param {Response} response */
  #noteBody(response) {
    if (response.ok && response.status !== 204) this.#canStream ||= hasBody(response)
  }

  /**
   * Rejects if `fetch` cannot stream, and never resolves. Such a `fetch` waits for the end of the
   * response, so only a request that ends can tell it from a silent server.
   * @param {string} url @param {string} request @param {AbortSignal} signal @returns {Promise<never>}
   */
  async #failUnlessStreaming(url, request, signal) {
    const { fetch = globalThis.fetch } = this.#options
    if (this.#canStream === undefined) await pause(STREAM_CHECK_MS, signal)
    if (this.#canStream === undefined) {
      // If this request fails, the stream's own will report why.
      await fetch(`${url}/health/live`, { signal }).then(
        response => this.#noteBody(response),
        () => {},
      )
    }
    if (this.#canStream === false) throw noStreaming(request)
    return new Promise(() => {})
  }
}

/** The options of `fetch` for a streamed body. Node would keep a copy of the stream for a redirect or a prompt. */
function findStreamOptions() {
  try {
    return {
      duplex: "half",
      window: null,
      redirect: new Request("http://localhost", { redirect: "error" }).redirect,
    }
  } catch {
    // Cloudflare Workers reject "error".
    return { duplex: "half", redirect: "manual" }
  }
}

/** @param {string} request */
function noStreaming(request) {
  const message =
    "Following needs a fetch whose responses have a `body` stream: pass one as the option `fetch`"
  return new StarciteError("no_streaming", message, request)
}

/** React Native's responses, for example, have only `text()`. @param {Response} response */
const hasBody = response => typeof response.body?.getReader === "function"

/**
 * A function that returns the text of a response as it arrives, and nothing at its end.
 * @param {Response} response @returns {() => Promise<string | undefined>}
 */
function textReader(response) {
  if (!response.body || !hasBody(response)) {
    const texts = [response.text()]
    return async () => texts.pop()
  }
  const [reader, decoder] = [response.body.getReader(), new TextDecoder()]
  return () =>
    reader
      .read()
      .then(({ done, value }) => (done ? undefined : decoder.decode(value, { stream: true })))
}

/** A function that returns the events that a piece of a stream completes. The server writes each `data` in one line. */
function frameParser() {
  let [frame, partial] = [/** @type {Record<string, string | undefined>} */ ({}), ""]
  return (/** @type {string} */ piece) => {
    const frames = []
    const lines = piece.split("\n")
    lines[0] = partial + lines[0]
    partial = lines.pop() ?? ""
    for (const line of lines) {
      const colon = line.indexOf(":")
      if (line) frame[line.slice(0, colon) || "comment"] = line.slice(colon + 1).trimStart()
      else frames.push(frame)
      if (!line) frame = {}
    }
    return frames
  }
}
