// The client of Starcite for browsers, Node, Deno and Bun.
// Do not edit: `npm run bundle` generates this file from the modules in src/core/.
/// <reference lib="esnext.disposable" preserve="true" />
/** @import * as options from "./src/core/options.js" */
/** @import { JsonObject } from "./types/api.js" */
/** @import { Receipt } from "./types/api.js" */
/** @import { BatchEvent } from "./src/core/options.js" */
/** @import { IssuedToken } from "./types/api.js" */

// src/core/wire.js
// The limits, the JSON and the ids of requests and responses.

/** The server's limits for a batch are 1,000 events and 8 MB, and a character may take 3 bytes. */
const [BATCH_EVENTS, BATCH_LENGTH] = [1000, 2_600_000]

/** The JSON of an object without its braces. @param {object} named */
const members = named => JSON.stringify(named).slice(1, -1)

/** Gives events the numbers of a producer. @param {string[]} events @param {string} id @param {number} firstSeq */
const numbered = (events, id, firstSeq) =>
  events.map((json, index) => {
    return `${json},"producer_id":${JSON.stringify(id)},"producer_seq":${firstSeq + index}`
  })

/** @type {TextEncoder | undefined} */ let encoder
/** @param {string} text */
const utf8 = text => (encoder ??= new TextEncoder()).encode(text)

/** The value of a JSON text; nothing if it is not JSON. @param {string} text */
function parsed(text) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** An object with its own names as the server writes them. @param {object} named */
function snake(named) {
  const name = (/** @type {string} */ key) =>
    key.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`)
  return Object.fromEntries(Object.entries(named).map(([key, value]) => [name(key), value]))
}

/** 96 random bits. Pages without TLS have no `crypto.randomUUID`. */
function randomId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), byte =>
    byte.toString(16).padStart(2, "0"),
  ).join("")
}

// src/core/errors.js
// The error of the client, and what a failed response means.

/** The path of subscriptions, and so of feeds. Their errors have the form of Durable Streams. */
const SUBSCRIPTIONS = "/v1/stream/__ds/subscriptions/"

/** The server's codes with a status from 500 on after which nothing was carried out. */
const SURE_REFUSALS = [
  "cluster_upgrading",
  "cluster_divided",
  "cluster_not_open",
  "issuer_unavailable",
  "archive_read_unavailable",
  "event_gap_detected",
]

/** A failed request. Programs branch on `code`; `message` is for people. */
export class StarciteError extends Error {
  name = "StarciteError"
  /** The HTTP status; 0 without a response. */
  status = 0
  /** Whether the request may have taken effect. */
  isUnknown = false
  /** What else the server said, such as the `active` run of `run_active`. @type {Record<string, any>} */
  details = {}
  /** How long to wait before a retry. */
  retryAfterMs = 0

  /** @param {string} code @param {string} message @param {string} request @param {Partial<StarciteError>} [more] */
  constructor(code, message, request, { cause, ...more } = {}) {
    super(message, { cause })
    /**
     * One of the server's codes; `no_answer` if the server gave none, `no_token` if the token's
     * function failed or gave no token, `no_streaming` if `fetch` cannot read a stream, `invalid_url`
     * if `fetch` cannot use the client's URL, `invalid_certificate` if it cannot verify the server,
     * `client_closed` after `close`, `wrong_owner` if a session belongs to another than its `owner`,
     * `model_failed` if a piped stream reports a failure.
     */
    this.code = code
    /** What failed, such as `POST /v1/sessions/ses_1/append`. */
    this.request = request
    Object.assign(this, more)
  }
}

/** The error for a response that is no success. @param {string} request @param {number} status @param {string} text */
function refused(request, status, text) {
  const body = parsed(text) ?? {}
  const isNested = request.includes(SUBSCRIPTIONS) && typeof body.error?.code === "string"
  const { error, message, ...details } = isNested
    ? { ...body.error, error: body.error.code.toLowerCase() }
    : body
  // Gateways send JSON too, some with the same members. The server uses neither 499 nor another status from 500 on.
  const hasShape =
    typeof error === "string" && /^[a-z_]+$/.test(error) && typeof message === "string"
  if (!hasShape || status === 499 || (500 < status && status !== 503)) {
    return foreign(request, status, text)
  }
  if (error === "resume_invalidated") details.next_cursor ??= 0
  const isUnknown = 500 <= status && !SURE_REFUSALS.includes(error)
  return new StarciteError(error, message, request, { status, isUnknown, details })
}

/** A proxy does not know what the server did. @param {string} request @param {number} status @param {string} text */
function foreign(request, status, text) {
  const message = `A proxy has answered, and not the server: ${status} ${text.slice(0, 200)}`
  return new StarciteError("no_answer", message, request, { status, isUnknown: true })
}

/** The error for a request that `fetch` has failed. @param {string} request @param {string} url @param {any} cause */
function unanswered(request, url, cause) {
  const reason = cause.cause ?? cause
  // Node and Bun have OpenSSL's codes, and Deno only a text. Browsers hide the reason.
  if (
    /CERT|UNABLE_TO_VERIFY|INVALID_CA|INVALID_PURPOSE/.test(reason.code) ||
    /invalid peer certificate/.test(reason)
  ) {
    const message = `Cannot verify the certificate of ${url}: ${reason.message}. Node reads a private CA from NODE_EXTRA_CA_CERTS`
    return new StarciteError("invalid_certificate", message, request, { cause })
  }
  return new StarciteError("no_answer", `The server has not answered: ${reason}`, request, {
    isUnknown: true,
    cause,
  })
}

/** Whether the server has refused a request for its content. @param {unknown} error */
const isInvalid = error =>
  error instanceof StarciteError && [400, 413].includes(error.status)

/** Whether the same request may succeed later. @param {StarciteError} error */
const isPassing = ({ code, status }) =>
  !["no_streaming", "invalid_url", "client_closed"].includes(code) &&
  ([0, 408, 429, 499].includes(status) || 500 <= status)

/** Names a value for an error, such as `undefined`, `NaN`, `Array` or `Map`. @param {unknown} value */
function kindOf(value) {
  const isNamed = value === undefined || value === null || typeof value === "number"
  return isNamed ? String(value) : Object.prototype.toString.call(value).slice(8, -1)
}

// src/core/signals.js
// Aborts, also where signals have neither `reason` nor `throwIfAborted`, as in React Native.

/** React Native has no `DOMException`. @param {string} message @returns {Error} */
function abortError(message) {
  if (typeof DOMException === "function") return new DOMException(message, "AbortError")
  return Object.assign(new Error(message), { name: "AbortError" })
}

/** Aborts with a reason, which the signal keeps. @param {AbortController} controller @param {unknown} reason */
function abortWith(controller, reason) {
  if (!("reason" in controller.signal)) Object.assign(controller.signal, { reason })
  controller.abort(reason)
}

/** @param {AbortSignal} signal one that has aborted @returns {unknown} */
function reasonOf(signal) {
  return "reason" in Object(signal) ? signal.reason : abortError("The operation was aborted")
}

/** @param {AbortSignal | undefined} signal */
function throwIfAborted(signal) {
  if (signal?.aborted) throw reasonOf(signal)
}

// src/core/waiting.js
// Waits that a signal cancels.

/** What waits for each signal. Node warns of a leak at more than ten listeners. @type {WeakMap<AbortSignal, Set<() => void>>} */
const cancels = new WeakMap()

/**
 * Calls `cancel` once the signal has aborted, unless the returned function is called first.
 * @param {AbortSignal | undefined} signal @param {() => void} cancel @returns {() => void}
 */
function onAbort(signal, cancel) {
  if (signal?.aborted) cancel()
  if (!signal || signal.aborted) return () => {}
  const all = cancels.get(signal) ?? new Set()
  if (!cancels.has(signal)) {
    signal.addEventListener("abort", () => all.forEach(other => other()), { once: true })
  }
  cancels.set(signal, all.add(cancel))
  return () => void all.delete(cancel)
}

/** Rejects as soon as the signal aborts. @type {<T>(signal: AbortSignal | undefined, promise: Promise<T>) => Promise<T>} */
const unless = (signal, promise) => {
  if (!signal) return promise
  return new Promise((resolve, reject) => {
    const forget = onAbort(signal, () => reject(reasonOf(signal)))
    promise.then(
      value => (forget(), resolve(value)),
      error => (forget(), reject(error)),
    )
  })
}

/** @param {number} ms @param {AbortSignal} [signal] */
const pause = (ms, signal) => {
  /** @type {any} */ let timer
  return unless(signal, new Promise(resolve => (timer = setTimeout(resolve, ms)))).finally(() =>
    clearTimeout(timer),
  )
}

// src/core/closing.js
// Ends all that a client does when the application closes it.

/**
 * It creates no `AbortController` in advance: a Cloudflare Worker shares a client between its
 * requests, which cannot share a signal.
 * @internal
 */
class Closing {
  /** @type {StarciteError | undefined} */ #error
  /** @type {Set<AbortController>} */ #controllers = new Set()
  /** @type {AbortSignal | undefined} */ #signal

  get signal() {
    return (this.#signal ??= this.link().signal)
  }

  close() {
    this.#error ??= new StarciteError("client_closed", "The client is closed", "close()")
    for (const controller of this.#controllers) abortWith(controller, this.#error)
    this.#controllers.clear()
  }

  throwIfClosed() {
    if (this.#error) throw this.#error
  }

  /**
   * A signal that aborts with the caller's signal or at the close, until `unlink` is called.
   * @param {AbortSignal} [own]
   */
  link(own) {
    const controller = new AbortController()
    if (this.#error) abortWith(controller, this.#error)
    else this.#controllers.add(controller)

    const forget = onAbort(own, () => own && abortWith(controller, reasonOf(own)))
    const unlink = () => {
      forget()
      this.#controllers.delete(controller)
    }
    return { signal: controller.signal, unlink }
  }
}

// src/core/dispatch.js
// Sends a request through the layer below Node's `fetch`, whose web streams cost more than the request. It is the same
// dispatcher, so the connections, proxies, certificates and diagnostics are those of `fetch`.

/** undici shares its dispatcher between its copies under this name. The number is the version of the interface. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.2")
/** @type {Record<string, string | undefined>} */
const DECOMPRESSIONS = { gzip: "gzip", deflate: "deflate", br: "brotli" }
const MISDIRECTED = 421
/** Servers that have sent a request elsewhere. They would otherwise get each one twice. @type {Set<string>} */
const redirecting = new Set()

/**
 * Like the global `fetch`, for a whole body and a response that is read at once. It calls `fetch` in other runtimes, and
 * if a framework or a test has replaced that. The response has only the members that the client uses.
 * @param {string} url
 * @param {any} init with `method`, `headers`, `body` and `signal`
 * @returns {Promise<Response>} @internal
 */
function fetchLean(url, init) {
  // Node creates it at the first call of `fetch`.
  const dispatcher = /** @type {any} */ (globalThis)[DISPATCHER]
  const target = dispatcher && String(fetch).includes("internal/deps/undici") && URL.parse(url)
  if (!target || !/^https?:$/.test(target.protocol) || target.username || target.password) {
    return fetch(url, init)
  }
  if (redirecting.has(target.origin)) return fetch(url, init)
  const { method, body } = init
  // Firewalls refuse requests without these.
  const headers = { ...init.headers, accept: "*/*", "user-agent": "node" }
  const request = {
    origin: target.origin,
    path: target.pathname + target.search,
    method,
    headers,
    body,
  }
  return new Promise((resolve, reject) => {
    const redirect = () => (redirecting.add(target.origin), resolve(fetch(url, init)))
    dispatcher.dispatch(request, new Dispatched(init.signal, resolve, reject, redirect))
  })
}

/** undici's handler for one request, and the reader of the response's body. */
class Dispatched {
  #resolve
  #reject
  #redirect
  /** @type {{ abort(reason: unknown): void } | undefined} */ #controller
  /** @type {Uint8Array[]} */ #pieces = []
  #isComplete = false
  /** @type {{ error: unknown } | undefined} */ #failure
  /** @type {((value: void) => void) | undefined} */ #wake

  /** @param {AbortSignal} signal @param {(response: any) => void} resolve @param {(error: unknown) => void} reject @param {() => void} redirect */
  constructor(signal, resolve, reject, redirect) {
    this.#resolve = resolve
    this.#reject = reject
    this.#redirect = redirect
    // The signal serves only this request, so the listener can stay.
    signal.addEventListener("abort", () => this.#abort(signal.reason))
  }

  getReader() {
    return this
  }

  async read() {
    while (this.#pieces.length === 0 && !this.#isComplete) {
      if (this.#failure) throw this.#failure.error
      await new Promise(resolve => (this.#wake = resolve))
    }
    const value = this.#pieces.shift()
    return { done: value === undefined, value }
  }

  /** @param {{ abort(reason: unknown): void }} controller */
  onRequestStart(controller) {
    this.#controller = controller
    // It was aborted while it waited for a connection.
    if (this.#failure) controller.abort(this.#failure.error)
  }

  /** @param {unknown} _ @param {number} status @param {Record<string, string | string[] | undefined>} fields */
  onResponseStart(_, status, fields) {
    if (status < 200) return
    if (status === MISDIRECTED || (300 <= status && status < 400 && fields.location)) {
      // Only a proxy responds so, and `fetch` knows the rules for the next request.
      this.#redirect()
      return this.#abort(new Error("The request was redirected"))
    }
    const headers = { get: (/** @type {string} */ name) => fields[name]?.toString() ?? null }
    // A proxy may compress although the client has not asked for it.
    const format = DECOMPRESSIONS[headers.get("content-encoding")?.toLowerCase() ?? ""]
    const body = format && status !== 204 ? this.#decompressed(format) : this
    this.#resolve({ status, ok: status < 300, headers, body })
  }

  /** @param {unknown} _ @param {Uint8Array} piece */
  onResponseData(_, piece) {
    this.#pieces.push(piece)
    this.#wake?.()
  }

  onResponseEnd() {
    this.#isComplete = true
    this.#wake?.()
  }

  /** @param {unknown} _ @param {unknown} cause */
  onResponseError(_, cause) {
    this.#fail(new TypeError("fetch failed", { cause }))
  }

  /** @param {unknown} error */
  #fail(error) {
    this.#failure ??= { error }
    this.#reject(error)
    this.#wake?.()
  }

  /** @param {unknown} reason */
  #abort(reason) {
    if (this.#isComplete || this.#failure) return
    this.#fail(reason)
    this.#controller?.abort(reason)
  }

  /** @param {any} format */
  #decompressed(format) {
    return new ReadableStream({
      pull: async stream => {
        const { done, value } = await this.read()
        if (done) stream.close()
        else stream.enqueue(value)
      },
    }).pipeThrough(new DecompressionStream(format))
  }
}

// src/core/streaming.js
// Finds out whether a request's body reaches the server as it is written. A proxy may buffer it, and so may a `fetch`.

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
class Streaming {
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

// src/core/nodes.js
// Chooses the node for each request, and finds out whether a quiet node has failed.

/** How much earlier than the other nodes a quiet node gets its probe. */
const HEAD_START_MS = 1000
/** When a check ends if no node responds. */
const CHECK_MS_MAX = 5000
/** For so long, a node that has not responded ranks below nodes that have returned errors. */
const AVOID_MS = 10_000
/** For each `fetch`. */
const LISTS_MAX = 100

/** A backend may create a client for each request, so clients share this. @type {WeakMap<object, Map<string, Nodes>>} */
const nodeLists = new WeakMap()

/** What is known about one URL, in times of `performance.now`. @internal */
class NodeState {
  heardAt = -Infinity
  /** When a check last found it silent. */
  silentAt = -Infinity
  avoidedUntil = -Infinity
  checkDueAt = -Infinity

  /** @param {string} url */
  constructor(url) {
    this.url = url
  }
}

/**
 * The nodes of one list of URLs. It holds no promise, which the requests of a Cloudflare Worker could not share.
 * @internal
 */
class Nodes {
  #fetch
  #all

  /** @param {typeof globalThis.fetch} fetch @param {string[]} urls */
  constructor(fetch, urls) {
    this.#fetch = fetch
    this.#all = urls.map(url => new NodeState(url))
    /** The node for the next request. */
    this.current = this.#all[0]
    this.streaming = new Streaming()
  }

  /** @param {typeof globalThis.fetch} fetch @param {string[]} urls */
  static of(fetch, urls) {
    /** @type {Map<string, Nodes>} */ const lists = nodeLists.get(fetch) ?? new Map()
    const key = urls.join(" ")
    if (!lists.has(key) && lists.size === LISTS_MAX) lists.delete([...lists.keys()][0])
    const nodes = lists.get(key) ?? new Nodes(fetch, urls)
    nodeLists.set(fetch, lists.set(key, nodes))
    return nodes
  }

  /** Moves on if the node or its network has caused an error. @param {NodeState} node @param {unknown} error */
  noteFailure(node, error) {
    if (!(error instanceof StarciteError)) return
    const isUnreachable =
      error.status === 0 && ["no_answer", "invalid_certificate"].includes(error.code)
    const isProxyTimeout = error.code === "no_answer" && [408, 499].includes(error.status)
    if (!isUnreachable && !isProxyTimeout && error.status < 500) return
    node.avoidedUntil = performance.now() + (isUnreachable ? AVOID_MS : 0)
    // Many requests can fail together, and only the first moves on.
    if (node !== this.current) return
    this.current = this.#all.reduce((best, other) =>
      other.avoidedUntil < best.avoidedUntil ? other : best,
    )
  }

  /**
   * Probes a quiet node, if that is due. The node counts as silent only if another one responds first, despite a later
   * probe. A slow network or a busy client delays all probes alike, and so ends no request. Never rejects.
   * @param {NodeState} node @param {AbortSignal} signal
   */
  async check(node, signal) {
    const beganAt = performance.now()
    if (beganAt < node.checkDueAt) return
    node.checkDueAt = beganAt + CHECK_MS_MAX
    const over = new AbortController()
    /** Resolves after any response: a node with a separate operator's port returns 404. */
    const probe = async (/** @type {NodeState} */ target) => {
      await (
        await this.#fetch.call(undefined, `${target.url}/health/live`, { signal: over.signal })
      ).text()
      target.heardAt = performance.now()
      return target
    }
    const probeOthers = () => Promise.any(this.#all.filter(other => other !== node).map(probe))
    const responded = Promise.any([
      probe(node),
      pause(HEAD_START_MS, over.signal).then(probeOthers),
    ])
    const first = await unless(
      signal,
      Promise.race([responded, pause(CHECK_MS_MAX, over.signal)]),
    ).catch(() => {})
    over.abort()
    const now = performance.now()
    const isSilent = first && first !== node && node.heardAt < beganAt
    // The slower the network, the rarer the probes.
    node.checkDueAt =
      isSilent || signal.aborted ? now : now + 2 * Math.min(now - beganAt, CHECK_MS_MAX)
    if (!isSilent) return
    node.silentAt = now
    node.avoidedUntil = now + AVOID_MS
    if (node === this.current) this.current = first
  }
}

// src/core/silence.js
// Notices that a connection has gone silent.

/** Limits each of a request's waits. They share a timer, because a stream waits once for each token. @internal */
class Silence {
  #onTimeout
  #limitMs = 0
  /** Undefined between waits. @type {number | undefined} */ #dueAt
  /** @type {any} */ #timer

  /** @param {(limitMs: number) => void} onTimeout */
  constructor(onTimeout) {
    this.#onTimeout = onTimeout
  }

  /** @param {number} limitMs */
  start(limitMs) {
    if (limitMs < this.#limitMs) this.close()
    this.#limitMs = limitMs
    this.#dueAt = performance.now() + limitMs
    this.#timer ??= setTimeout(() => this.#check(), limitMs)
  }

  stop() {
    this.#dueAt = undefined
  }

  close() {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #check() {
    this.#timer = undefined
    if (this.#dueAt === undefined) return
    const leftMs = Math.ceil(this.#dueAt - performance.now())
    if (leftMs <= 0) this.#onTimeout(this.#limitMs)
    else this.#timer = setTimeout(() => this.#check(), leftMs)
  }
}

// src/core/tokens.js
// Gets the token for each request, and replaces one that is of no use.

/** A timer with a longer delay fires at once. */
const TIMER_MS_MAX = 2 ** 31 - 1

/** The client's token: a fixed one, or the latest result of the application's function. @internal */
class Tokens {
  #source
  #timeoutMs
  /** One call of the function serves all requests. @type {Promise<string | undefined> | undefined} */
  #latest

  /** @param {options.ClientOptions["token"]} source @param {number} timeoutMs for a call of the function */
  constructor(source, timeoutMs) {
    this.#source = source
    this.#timeoutMs = Math.min(timeoutMs, TIMER_MS_MAX)
    this.canRenew = typeof source === "function"
  }

  /**
   * The token, and a function that drops it unless another request has replaced it already.
   * @param {AbortSignal} [signal] @returns {Promise<{ token?: string, drop?: () => void }>}
   */
  async get(signal) {
    const source = this.#source
    /** @type {any} */ let timer
    let drop
    try {
      if (typeof source !== "function") return { token: checkToken(source) }
      const call = (this.#latest ??= (async () => checkToken(await source()))())
      drop = () => void (this.#latest === call && this.drop())
      /** @type {Promise<never>} */
      const timeout = new Promise((_, reject) => {
        timer = setTimeout(
          () => reject(new Error(`The function has not returned for ${this.#timeoutMs} ms`)),
          this.#timeoutMs,
        )
      })
      return { token: await unless(signal, Promise.race([call, timeout])), drop }
    } catch (cause) {
      throwIfAborted(signal)
      drop?.()
      throw new StarciteError("no_token", `There is no token: ${cause}`, "token()", { cause })
    } finally {
      clearTimeout(timer)
    }
  }

  drop() {
    this.#latest = undefined
  }

  /** Forgets the token and its function for good. */
  clear() {
    this.#source = undefined
    this.drop()
  }
}

/**
 * Rejects what cannot be a token, such as an error page. `fetch` would report it as it reports a network error. The message
 * does not quote the text, which may contain a token.
 * @param {unknown} value
 */
function checkToken(value) {
  if (value === undefined) return undefined
  const token = String(value).trim()
  const place = token.search(/^[<{]|[^!-~]/)
  if (place === -1) return token
  throw new TypeError(
    `The text has ${JSON.stringify(token[place])} at index ${place}, and may be an error page`,
  )
}

// src/core/watchdog.js
// Ends a request whose node has gone silent.

/** How long a node may be quiet while a response or a token is due. */
const QUIET_MS = 1000
/** The same for an idle stream. The server sends a comment every 5 s, so a healthy node gets no probe. */
const IDLE_QUIET_MS = 7000
/** How often a request looks for the result of a check, which another request may have started. */
const RESULT_POLL_MS = 100

/** Has the node checked while a request waits for it. A response to any request is a sign of life. @internal */
class Watchdog {
  #nodes
  #node
  #cut
  #quietMs
  #sentAt = performance.now()
  /** Undefined between waits. @type {number | undefined} */ #waitingSince
  /** @type {any} */ #timer

  /** @param {Nodes} nodes @param {NodeState} node @param {AbortController} cut the request's @param {() => number} quietMs */
  constructor(nodes, node, cut, quietMs) {
    this.#nodes = nodes
    this.#node = node
    this.#cut = cut
    this.#quietMs = quietMs
  }

  start() {
    this.#waitingSince ??= performance.now()
    this.#timer ??= setTimeout(() => this.#look(), QUIET_MS)
  }

  /** Ends a wait with a sign of life. */
  feed() {
    this.#node.heardAt = performance.now()
    this.#waitingSince = undefined
  }

  close() {
    clearTimeout(this.#timer)
  }

  #look() {
    this.#timer = undefined
    if (this.#waitingSince === undefined) return
    const { url, heardAt, silentAt } = this.#node
    if (Math.max(this.#sentAt, heardAt) < silentAt) {
      return this.#cut.abort(new Error(`${url} is silent, and another node responds`))
    }
    const leftMs = Math.max(this.#waitingSince, heardAt) + this.#quietMs() - performance.now()
    if (leftMs <= 0) this.#nodes.check(this.#node, this.#cut.signal)
    this.#timer = setTimeout(
      () => this.#look(),
      leftMs <= 0 ? RESULT_POLL_MS : Math.min(Math.ceil(leftMs), QUIET_MS),
    )
  }
}

// src/core/connection.js
// Sends requests and reads streams, and retries both.

/** How long a stream may take to open before the client checks whether `fetch` can stream. */
const STREAM_CHECK_MS = 1000
/** A request fails after so many unverifiable certificates in a row, or one for each URL. A balancer may have better nodes. */
const CERTIFICATE_TRIES = 3

/** @type {object | undefined} */ let streamOptions

/** Sends requests, and retries them where that helps. */
class Connection {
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

// src/core/feed.js
// Consumes a feed.

/**
 * A change from a feed. `key` is the same for each repetition of the change, and `created_at` tells its session from
 * others that have had the id. `deliveries` counts the deliveries of its batch, from 1.
 * @template [Payload=JsonObject]
 * @typedef {{ key: string, session_id: string, created_at: string, cursor: string, deliveries: number } & (
 *   | { kind: "session", session: SessionRecord }
 *   | { kind: "event", session: SessionRecord, event: Event<Payload> }
 *   | { kind: "redacted", session: SessionRecord, ranges: { from: number, to: number }[] }
 *   | { kind: "deleted" }
 * )} FeedChange
 */

/** How long the server holds a claim while a feed has no changes. */
const FEED_WAIT_MS = 10_000
/** The longest pause between two acknowledgements within a batch, and how long a worker tries to hand a batch back. */
const [FEED_ACK_MS, FEED_RELEASE_MS] = [1000, 2000]

/**
 * Creates a feed unless it exists, and yields its changes, batch after batch.
 * @param {Connection} connection @param {string} name @param {options.FeedOptions} [options]
 * @returns {AsyncGenerator<FeedChange<any>, void, void>}
 */
async function* readFeed(
  connection,
  name,
  { leaseSeconds, worker = randomId(), signal, ...others } = {},
) {
  const path = SUBSCRIPTIONS + encodeURIComponent(name)
  const settings = {
    ...others,
    type: "feed",
    lease_ttl_ms: leaseSeconds && Math.round(leaseSeconds * 1000),
  }
  await connection.request("PUT", path, { body: settings, signal })
  const claim = { body: { worker, wait_ms: FEED_WAIT_MS }, waitMs: FEED_WAIT_MS, signal }
  for (;;) {
    const batch = await connection.request("POST", `${path}/claim`, claim).catch(error => {
      if (error?.code !== "already_claimed" && !isUnavailable(error)) throw error
      return pause(100, signal)
    })
    if (batch) yield* new Lease(connection, path, batch, signal).changes()
  }
}

/** A worker's right to one batch of a feed. It is renewed in the background, with the worker's progress. @internal */
class Lease {
  #connection
  #path
  #batch
  #signal
  #heldUntil
  #ackMs
  #ackDueAt
  #hasEnded = false
  /** The cursor of the last change that the worker has handled. @type {string | undefined} */
  #through
  /** The last such cursor that the server has received. It counts even after the lease has ended. @type {string | undefined} */
  #reported

  /** @param {Connection} connection @param {string} path the feed's @param {any} batch @param {AbortSignal} [signal] */
  constructor(connection, path, batch, signal) {
    this.#connection = connection
    this.#path = path
    this.#batch = batch
    this.#signal = signal
    this.#heldUntil = performance.now() + batch.lease_ttl_ms
    this.#ackMs = Math.min(FEED_ACK_MS, batch.lease_ttl_ms / 3)
    this.#ackDueAt = performance.now() + this.#ackMs
  }

  /** Yields the changes until the batch is done, or another worker may have it. */
  async *changes() {
    const [signal, over] = [this.#signal, new AbortController()]
    const sessions = new Map(
      this.#batch.sessions.map((/** @type {SessionRecord} */ one) => [one.id, one]),
    )
    this.#keepRenewing(over.signal).catch(() => {})
    try {
      for (const change of this.#batch.changes) {
        throwIfAborted(signal)
        this.#connection.closing.throwIfClosed()
        // A worker that blocks the event loop also blocks the renewals in the background.
        const isDue = Math.min(this.#ackDueAt, this.#heldUntil) <= performance.now()
        if (!this.#hasEnded && isDue) await this.#acknowledge(false, signal)
        if (this.#hasEnded || this.#heldUntil <= performance.now()) return
        change.deliveries = this.#batch.deliveries
        yield change.kind === "deleted"
          ? change
          : { ...change, session: sessions.get(change.session_id) }
        this.#through = change.cursor
      }
      await this.#acknowledge(true, signal)
      this.#hasEnded = true
    } finally {
      over.abort()
      // If this fails, the lease expires.
      if (!this.#hasEnded || this.#reported !== this.#through) await this.#release().catch(() => {})
    }
  }

  /** Ends with any lasting error, which the loop's next request reports. @param {AbortSignal} signal */
  async #keepRenewing(signal) {
    while (!this.#hasEnded) {
      await pause(this.#ackMs, signal)
      await this.#acknowledge(false, signal)
    }
  }

  /** @param {boolean} done @param {AbortSignal} [signal] */
  async #acknowledge(done, signal) {
    const [sentAt, through] = [performance.now(), this.#through]
    try {
      await this.#report("ack", done, signal)
      this.#heldUntil = sentAt + this.#batch.lease_ttl_ms
      this.#reported = through
    } catch (/** @type {any} */ error) {
      if (error?.code === "fenced") [this.#hasEnded, this.#reported] = [true, through]
      else if (!isUnavailable(error)) throw error
    }
    this.#ackDueAt = performance.now() + this.#ackMs
  }

  /** Hands the rest of the batch to the next worker. */
  async #release() {
    const timeout = new AbortController()
    const timer = setTimeout(() => timeout.abort(), FEED_RELEASE_MS)
    try {
      for (const action of ["ack", "release"]) await this.#report(action, false, timeout.signal)
    } finally {
      clearTimeout(timer)
    }
  }

  /** @param {string} action @param {boolean} done @param {AbortSignal} [signal] */
  #report(action, done, signal) {
    const { wake_id, generation, token } = this.#batch
    const body = { wake_id, generation, through: this.#through, done }
    return this.#connection.request("POST", `${this.#path}/${action}`, { body, token, signal })
  }
}

/** Whether the server is unavailable, which a feed waits out without a time limit. @param {unknown} error */
const isUnavailable = error =>
  error instanceof StarciteError && error.code !== "no_token" && isPassing(error)

// src/core/owners.js
// Keeps a backend, whose token reaches every session, from mixing up its users.

/** @param {any} value */
const isOwner = value => [value?.type, value?.id].every(part => typeof part === "string")

/** @param {SessionRecord} record @param {options.Owner} owner */
function belongsTo({ creator_principal: { tenant_id, type, id } }, owner) {
  return owner.type === type && owner.id === id && (owner.tenant_id ?? tenant_id) === tenant_id
}

/**
 * JSON omits `undefined`, and the server takes `null` for absent. The session would then belong to
 * the backend for good.
 * @param {options.Owners} owners
 */
function checkOwners(owners) {
  const { owner, acceptedOwners = [] } = owners
  const invalid = (/** @type {string} */ message) =>
    new StarciteError("invalid_session", message, "POST /v1/sessions")
  if ("owner" in owners && !isOwner(owner)) {
    throw invalid(`\`owner\` must have the strings \`type\` and \`id\`, and is ${kindOf(owner)}`)
  }
  if (!Array.isArray(acceptedOwners) || !acceptedOwners.every(isOwner)) {
    throw invalid("`acceptedOwners` must be a list of owners, with the strings `type` and `id`")
  }
  if (!owner && acceptedOwners.length !== 0) throw invalid("`acceptedOwners` needs an `owner`")
}

// src/core/chunks.js
// Understands the parts of an answer, which may be a provider's chunks.

/** The types of chunks whose `delta` is a piece of the answer. */
const ANSWER_DELTAS = [
  // OpenAI's Responses and Realtime
  "response.output_text.delta",
  "response.text.delta",
  "response.refusal.delta",
  "response.output_audio_transcript.delta",
  "response.audio_transcript.delta",
  "response.audio.transcript.delta",
  // AG-UI
  "TEXT_MESSAGE_CONTENT",
]
/** The types of chunks whose text is no answer. */
const NOT_ANSWER = new RegExp(
  [
    // Any provider's reasoning, and its calls of tools
    "reasoning|thinking|thought|(^|[._-])(tool|function)|^input_json$",
    // OpenAI's built-in tools, its sound, and its repetition of each whole text
    "^response\\.(\\w+_call|(output_)?audio\\.delta$|(.+\\.)?done$)",
  ].join("|"),
  "i",
)
/** The types of chunks that only frame an answer. An application's own parts may have them too. */
const STRUCTURAL = [
  // OpenAI
  "response.created response.queued response.in_progress response.completed response.incomplete",
  "response.failed response.output_item.added response.content_part.added",
  "response.output_text.annotation.added",
  // Anthropic
  "message_start message_delta message_stop content_block_start content_block_delta",
  "content_block_stop ping signature citation",
  // The AI SDK
  "start start-step finish finish-step abort error source source-url source-document file raw",
  "text-start text-end message-metadata",
  // AG-UI
  "RUN_STARTED RUN_FINISHED RUN_ERROR STEP_STARTED STEP_FINISHED TEXT_MESSAGE_START",
  "TEXT_MESSAGE_END STATE_SNAPSHOT STATE_DELTA MESSAGES_SNAPSHOT",
].flatMap(line => line.split(" "))
/** The members of Bedrock's events. */
const BEDROCK_EVENTS = ["messageStart", "contentBlockStart", "contentBlockStop", "messageStop"]

/**
 * The text that a part adds to its answer; nothing if the part has an unknown form.
 * @param {any} part @param {string[]} path of the text in a part of the application's own form
 * @returns {string | undefined}
 */
function answerText(part, path) {
  const { delta } = part
  const type = asText(part.type) ?? ""
  const own = asText(path.reduce((value, name) => value?.[name], part))
  if (ANSWER_DELTAS.includes(type)) return asText(delta) ?? own
  if (type === "content_block_delta" && delta?.type === "text_delta") return asText(delta.text)
  if (type === "text-delta") return asText(part.text ?? delta ?? part.textDelta) ?? own
  // Anthropic's helper for Python repeats each delta with a snapshot.
  if (type === "text" && "snapshot" in part) return ""
  if (part.thought === true || NOT_ANSWER.test(type)) return ""
  if (Array.isArray(part.candidates)) return textOfBlocks(first(part.candidates)?.content?.parts)
  if (own !== undefined) return own
  // An application names the AI SDK's data parts itself.
  if (STRUCTURAL.includes(type) || (type.startsWith("data-") && "data" in part)) return ""

  // Mistral's SDK wraps each chunk.
  const choices = part.choices ?? part.data?.choices
  if (Array.isArray(choices)) return textOfChoice(first(choices))
  if (part.contentBlockDelta) return asText(part.contentBlockDelta.delta?.text) ?? ""
  const names = Object.keys(part)
  const isBlank = names.length === 0 || names.some(name => BEDROCK_EVENTS.includes(name))
  return isBlank || part.metadata?.usage ? "" : undefined
}

/** The cause, if this chunk reports a failure within its stream. @param {any} part @returns {string | undefined} */
function failureOf(part) {
  if (part.type !== "error" && part.type !== "response.failed") return undefined
  const { error = part.response?.error } = part
  return asText(error?.message ?? error ?? part.message ?? part.errorText) ?? part.type
}

/** A chunk of Chat Completions. @param {any} choice */
function textOfChoice(choice) {
  if (!choice) return ""
  if (!choice.delta) return asText(choice.text)
  const { content, refusal } = choice.delta
  return Array.isArray(content) ? textOfBlocks(content) : asText(content || refusal || "")
}

/** The parts of Gemini, or the blocks of Mistral. @param {any} blocks */
function textOfBlocks(blocks) {
  if (!Array.isArray(blocks)) return ""
  return blocks.map(block => (block?.thought ? "" : (asText(block?.text) ?? ""))).join("")
}

/** A model can write several alternatives at once. @param {any[]} alternatives */
const first = alternatives => alternatives.find(one => !one?.index)

/** @param {unknown} value */
const asText = value => (typeof value === "string" ? value : undefined)

// src/core/keys.js
// Stores a keyed append once, whichever run repeats it.
//
// The server remembers keys for the whole session, but counts an event's run as content. It refuses
// a repetition in another run like a different event, and only the stored events tell them apart.

/** The codes with which the server refuses a key that it knows. */
const KEY_CONFLICTS = ["idempotency_conflict", "producer_replay_conflict", "producer_seq_conflict"]
/** The events of one page in the search for a key. */
const SEARCH_EVENTS = 100

/**
 * @typedef {object} Keyed
 * @property {string} key
 * @property {string[]} events their members, without the key
 * @property {string | undefined} opening the first event as `openingOf` returns it, if there are more
 * @property {boolean} isBatch
 * @property {number | undefined} run
 * @property {boolean} hasToken
 * @property {string} path the session's
 * @property {(query: Query) => Promise<Page<any>>} read
 * @property {() => Promise<number>} forkedAt the last seq that the session has inherited
 * @property {(events: string[], marks: Record<string, unknown>) => Promise<any>} post
 *   `marks` identify the first event
 */

/** Returns the server's response, or the receipts of the first append. @param {Keyed} append */
async function appendKeyed(append) {
  const { key, events, opening, isBatch, run, post } = append
  const withKey = `${opening ?? events[0]},${members({ idempotency_key: key })}`

  // Version 0.7.0 sent these keys as producers, so the server does not know them as keys.
  const older = (isBatch || append.hasToken) && (await findAsProducer(append))
  if (older) {
    if (older.metadata?.starcite_run !== run) return firstReceipts(append, older)
    // The server would let a batch continue a single event of this producer.
    if (1 < events.length) await firstReceipts(append, older)
    const marks = { producer_id: key, producer_seq: 1 }
    return post(numbered(isBatch ? events : [withKey], key, 1), marks)
  }

  // A key for each event would displace the session's other keys. All batches end at one number, so
  // that a longer one cannot continue a stored one whose key the session has forgotten.
  const rest = numbered(events.slice(1), key, BATCH_EVENTS + 2 - events.length)
  try {
    return await post([withKey, ...rest], { idempotency_key: key })
  } catch (/** @type {any} */ error) {
    if (!KEY_CONFLICTS.includes(error?.code)) throw error
    const stored = await search(append, event => event.idempotency_key === key, Infinity)
    if (!stored || stored.metadata?.starcite_run === run) throw error
    return firstReceipts(append, stored)
  }
}

/**
 * The members of a keyed batch's first event. The server compares only that event by the key, so it
 * states the batch's size.
 * @param {BatchEvent} event @param {number} size
 */
function openingOf({ payload = {}, ...event }, size) {
  const own = /** @type {any} */ (event.metadata)?.toJSON?.() ?? event.metadata ?? {}
  // The server refuses any other metadata.
  const isObject = typeof own === "object" && !Array.isArray(own)
  const metadata = isObject ? { ...own, starcite_batch_size: size } : own
  return members({ ...event, payload, metadata })
}

/** @param {Keyed} append */
async function findAsProducer(append) {
  const isFirst = (/** @type {Event} */ event) =>
    event.producer_id === append.key && event.producer_seq === 1
  const found = await search(append, isFirst, SEARCH_EVENTS + append.events.length - 1)
  // A fork inherits events, but no keys.
  return found && found.seq > (await append.forkedAt()) ? found : undefined
}

/**
 * The newest event that matches, among the last `count` of the first event's type.
 * @param {Keyed} append @param {(event: Event) => boolean} matches @param {number} count
 */
async function search({ events, read }, matches, count) {
  const { type } = JSON.parse(`{${events[0]}}`)
  const types = /[,*]/.test(type) ? undefined : type
  /** @type {Query} */ let place = { last: SEARCH_EVENTS }
  for (let left = count; left > 0; left -= SEARCH_EVENTS) {
    const page = await read({ ...place, types }).catch(error => {
      // A token may lack the right to read. The append reports any other cause.
      if (!(error instanceof StarciteError) || isPassing(error)) throw error
    })
    const found = page?.events.findLast(matches)
    if (found || !page?.previous_cursor) return found
    place = { before: page.previous_cursor, limit: SEARCH_EVENTS }
  }
}

/** The receipts of the append that begins with `first`, if it has the same content. @param {Keyed} append @param {Event} first */
async function firstReceipts({ key, events, read, path }, first) {
  const [stored, end] = [[first], first.seq + events.length]
  let page
  // One more event shows whether the stored batch is longer.
  do {
    const cursor = stored[stored.length - 1].seq
    page = await read({ cursor, limit: end - cursor })
    stored.push(...page.events)
  } while (page.next_cursor !== null && stored.length <= events.length)

  const own = stored.filter(event => event === first || event.producer_id === key)
  const isSame =
    own.length === events.length &&
    own.every((event, index) => hasContent(event, JSON.parse(`{${events[index]}}`)))
  if (!isSame) {
    const message = `The key "${key}" was already used with different content, at seq ${first.seq}`
    throw new StarciteError("idempotency_conflict", message, `POST ${path}/append`, { status: 409 })
  }
  const { last_seq } = page
  /** @type {Receipt[]} */
  const receipts = own.map(({ seq }) => ({
    seq,
    last_seq,
    deduped: true,
    cursor: seq,
    committed_cursor: 0,
  }))
  return { events: receipts }
}

/** Ignores who wrote the event, since the next run may have another worker. @param {Event} stored @param {any} sent */
function hasContent(stored, sent) {
  const content = (/** @type {any} */ { type, payload, source, refs, metadata }) => {
    const own = Object.entries(metadata ?? {}).filter(([name]) => !name.startsWith("starcite_"))
    return sortedJson([type, payload, source ?? null, refs ?? {}, Object.fromEntries(own)])
  }
  return content(stored) === content(sent)
}

/** @param {unknown} value */
function sortedJson(value) {
  return JSON.stringify(value, (_, one) => {
    if (!one || typeof one !== "object" || Array.isArray(one)) return one
    return Object.fromEntries(Object.entries(one).sort(([a], [b]) => (a < b ? -1 : 1)))
  })
}

// src/core/upload.js
// Collects the parts of an answer that share a request, and streams them.

/** The most characters of an upload. They stay below 1 MB, the limit of many proxies. */
const UPLOAD_LENGTH = 300_000

/** The parts of one request. The server acknowledges a stream only at its end, so they are kept for a retry. */
class Upload {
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

// src/core/writer.js
// Stores each append once and in order.

/** The time between two batches of parts, unless `streamUploads` is set. */
const LINGER_MS = 100
/** So many batches may leave early. An answer's first token often follows a few parts that announce it. */
const EARLY_BATCHES = 2

/**
 * One call of `pipe`. Once it has failed, the writer sends none of its parts, which would leave a gap.
 * @typedef {{ hasFailed: boolean, error?: unknown }} Pipe
 */

/** What takes events: a session, or a run of one. */
class Writer {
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

// src/core/run.js
// Holds a run, and writes its answer.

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
const isInRun = ({ metadata = {} }) => "starcite_run" in metadata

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

// src/core/turns.js
// Reads a session as the questions and answers that a model takes.

/**
 * A question or an answer, in the form that OpenAI, Anthropic and the AI SDK accept.
 * @typedef {{ role: "user" | "assistant", content: string }} ChatTurn
 */

/** The server's limit for the events of a page. */
const TURN_EVENTS_MAX = 1000

/**
 * @param {Session} session @param {options.TurnOptions} options
 * @returns {Promise<ChatTurn[]>}
 */
async function readTurns(session, options) {
  const { last = 50, questionType = "message", answerType = "token", join = "text" } = options
  if (last !== Infinity && !(Number.isInteger(last) && 0 < last)) {
    throw new RangeError(`\`last\` must be a positive integer, not ${last}`)
  }

  // A question takes one event, and an answer usually two.
  let limit = Math.min(2 * last + 2, TURN_EVENTS_MAX)
  const types = [questionType, answerType, "run.started"]
  const shown = { createdAt: options.createdAt, signal: options.signal }
  /** @type {Event<any>[]} */ let events = []
  /** @type {options.PageOptions} */ let place = { last: limit }
  for (;;) {
    const page = await session.events({ ...shown, ...place, types, join })
    shown.createdAt = page.created_at
    events = [...(await splitQuestions(session, page.events, questionType, shown)), ...events]

    const newest = arrange(events, { questionType, answerType, join }).slice(-last)
    const isEnough = newest.length === last && newest.every(({ isPlaced }) => isPlaced)
    if (isEnough || page.previous_cursor === null) return toChatTurns(session, newest, join)
    limit = Math.min(4 * limit, TURN_EVENTS_MAX)
    place = { before: page.previous_cursor, limit }
  }
}

/**
 * The server also joins consecutive questions, so this reads those again.
 * @param {Session} session @param {Event<any>[]} events
 * @param {string} type of a question @param {options.ShowOptions} shown
 */
async function splitQuestions(session, events, type, shown) {
  const split = []
  for (const event of events) {
    const count = event.seq - (event.first_seq ?? event.seq) + 1
    if (event.type !== type || count === 1) {
      split.push(event)
      continue
    }
    const wanted = { ...shown, types: [type], before: event.seq + 1, limit: count }
    const page = await session.events(wanted)
    for (const one of page.events) if (event.seq - count < one.seq) split.push(one)
  }
  return split
}

/**
 * `isPlaced` is false for an answer that may have begun before the events. `unknownSeq` is an answer's
 * first part of an unknown form.
 * @typedef {{ role: ChatTurn["role"], content: any, seq: number, isPlaced: boolean, unknownSeq?: number }} Draft
 */

/**
 * The turns in the events, up to the last question.
 * @param {Event<any>[]} events
 * @param {{ questionType: string, answerType: string, join: string }} form
 * @returns {Draft[]}
 */
function arrange(events, { questionType, answerType, join }) {
  const path = join.split(".")
  /** @type {Draft[]} */ const drafts = []
  /** By their run. Parts outside a run have the key `undefined`. @type {Map<unknown, Draft>} */
  const answers = new Map()
  /** @param {Event<any>} event @param {boolean} isPlaced */
  const beginAnswer = ({ seq, metadata }, isPlaced) => {
    /** @type {Draft} */ const answer = { role: "assistant", content: "", seq, isPlaced }
    answers.set(metadata?.starcite_run, answer)
    drafts.push(answer)
    return answer
  }

  for (const event of events) {
    const { type, seq, payload } = event
    const run = event.metadata?.starcite_run
    if (type === "run.started" && isRunEvent(event)) {
      answers.delete(undefined)
      beginAnswer(event, true)
    } else if (type === questionType) {
      drafts.push({ role: "user", content: payload.text, seq, isPlaced: true })
      answers.delete(undefined)
      // A run may store its own question before it answers.
      if (answers.get(run)?.content === "") beginAnswer(event, true)
    } else if (type === answerType) {
      const text = answerText(payload, path)
      const answer = answers.get(run) ?? beginAnswer(event, run === undefined)
      if (text === undefined) answer.unknownSeq ??= seq
      else answer.content += text
    }
  }

  const end = drafts.findLastIndex(({ role }) => role === "user") + 1
  return drafts
    .slice(0, end)
    .filter(({ role, content, unknownSeq }) => role === "user" || content.trim() || unknownSeq)
}

/** @param {Session} session @param {Draft[]} drafts @param {string} join @returns {ChatTurn[]} */
function toChatTurns(session, drafts, join) {
  const invalid = (/** @type {string} */ message) =>
    new StarciteError("invalid_event", message, `GET ${session._path}/events`)
  // Providers require the first turn to come from the user.
  const first = drafts.findIndex(({ role }) => role === "user")
  return drafts.slice(first).map(({ role, content, seq, unknownSeq }) => {
    if (typeof content !== "string") {
      throw invalid(
        `The \`text\` of the question at seq ${seq} is ${kindOf(content)}, not a string`,
      )
    }
    if (unknownSeq && !content.trim()) {
      throw invalid(
        `The answer at seq ${unknownSeq} has no text at \`${join}\`: name its path in \`join\``,
      )
    }
    return { role, content }
  })
}

// src/core/session.js
// Creates, reads and changes one session.

/** @typedef {import("./types/api.js").Session} SessionRecord */
/**
 * @template [Payload=JsonObject]
 * @typedef {Omit<import("./types/api.js").Event, "payload"> & { payload: Payload }} Event
 */
/**
 * `created_at` is that of the session that the page was read from.
 * @template [Payload=JsonObject]
 * @typedef {Omit<import("./types/api.js").EventPage, "events"> & { events: Event<Payload>[], created_at: string }} Page
 */

/** The server's default and limit for the events of a page. */
const [PAGE_EVENTS_DEFAULT, PAGE_EVENTS_MAX] = [100, 1000]

/** How long after an event of a run a tail expects more. The time is short if the tail's types hide the run's end. */
const [ANSWER_PAUSE_MS, FILTERED_ANSWER_PAUSE_MS] = [120_000, 5000]

/** The events between which a run's parts lie. */
const RUN_BOUNDS = ["run.started", "run.ended"]

/** The reasons for which a tail ends for good. */
const ENDS = /** @type {Record<string, string>} */ ({
  session_deleted: "The session was deleted",
  resume_invalidated:
    "The session has no event with the seq of the cursor: follow it from its last_seq, or from 0",
  cursor_expired:
    "The events behind the cursor no longer exist: follow the session from next_cursor, see details",
})

/** The handle of one session. */
export class Session extends Writer {
  #client

  /** @param {Starcite} client @param {Connection} connection @param {string} id @internal */
  constructor(client, connection, id) {
    super(connection, `/v1/sessions/${encodeURIComponent(id)}`)
    this.id = id
    this.#client = client
  }

  /** Vue wraps no object with a tag of its own in a proxy, which could not read private members. @internal */
  get [Symbol.toStringTag]() {
    return "Session"
  }

  /** The client that this handle came from. */
  get client() {
    return this.#client
  }

  /** Reads the session's record. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  get(options) {
    return this._request("GET", "", options)
  }

  /** Like `get`, but refuses the session of another owner. @param {options.Owners & options.Cancel} options @internal */
  async _getOwned(options) {
    const record = await this.get({ signal: options.signal })
    if (this.#client._isOwned(record, options)) return record
    // The message may reach the user, so it does not name the real owner.
    const message = `The session "${this.id}" does not belong to ${options.owner?.type}:${options.owner?.id}`
    throw new StarciteError("wrong_owner", message, `GET ${this._path}`, { status: 403 })
  }

  /** Updates the record, and merges metadata by key. @param {options.UpdateOptions} changes @returns {Promise<SessionRecord>} */
  update({ signal, ...changes }) {
    return this._request("PATCH", "", { body: snake(changes), signal })
  }

  /** Hides the session from lists. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  archive(options) {
    return this._request("POST", "/archive", options)
  }

  /** Shows the session in lists again. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  unarchive(options) {
    return this._request("POST", "/unarchive", options)
  }

  /** Closes the session to further appends. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  close(options) {
    return this._request("POST", "/close", options)
  }

  /** Deletes the session with its events. @param {options.DeleteOptions} [options] */
  async delete({ forks, signal } = {}) {
    // The answer may be lost, and the id be used again before the request is repeated.
    const { created_at } = await this.#record(signal)
    await this._request("DELETE", "", { query: { forks, created_at }, signal })
  }

  /**
   * Erases the content of the events `from` to `to`, and returns the session's receipt.
   * @param {number} from @param {number} [to] @param {options.RedactOptions} [options]
   * @returns {Promise<import("./types/api.js").Redactions>}
   */
  async redact(from, to = from, { forks, createdAt, signal } = {}) {
    // A retry must not reach a later session with the same id.
    const created_at = createdAt ?? (await this.#record(signal)).created_at
    const query = { forks: forks ?? true, created_at }
    return this._request("POST", "/redact", { body: { from, to }, query, signal })
  }

  /**
   * The receipt of the session's redactions, which reports the progress of erasure.
   * @param {options.Cancel} [options] @returns {Promise<import("./types/api.js").Redactions>}
   */
  redactions({ signal } = {}) {
    return this._connection.request("GET", `/v1/redactions/${encodeURIComponent(this.id)}`, {
      signal,
    })
  }

  /** Creates a session that starts with the events of this one. @param {options.ForkOptions} [options] */
  fork({ seq, ...options } = {}) {
    return create(this.#client, this._connection, { ...options, fork: { session: this.id, seq } })
  }

  /**
   * Returns a page of events. With `last` or `before` it takes as many requests as the page needs.
   * @template [Payload=JsonObject] @param {options.PageOptions} [options]
   * @returns {Promise<Page<Payload>>}
   */
  async events(options = {}) {
    const { cursor, last, before, limit, ...shown } = options
    const count = Number(last ?? limit ?? PAGE_EVENTS_DEFAULT)
    const isBackwards = cursor === undefined && (last === undefined) !== (before === undefined)
    const isValid = [count, Number(limit ?? 1)].every(
      number => Number.isInteger(number) && 0 < number,
    )
    // The server explains what is invalid. Payloads alone have no seq to continue from.
    if (!isBackwards || !isValid || "view" in shown || shown.maxBytes !== undefined) {
      return this.#page(options)
    }
    const page = await this.#readBackwards(count, before, shown)
    if (limit === undefined || page.events.length <= limit) return page
    return { ...page, events: page.events.slice(0, limit), next_cursor: page.events[limit - 1].seq }
  }

  /**
   * The newest questions and answers, oldest first, as a model's input. An answer has all parts of
   * its run, and stands where the run began. The list begins and ends with a question.
   * @param {options.TurnOptions} [options] @returns {Promise<ChatTurn[]>}
   */
  turns(options = {}) {
    return readTurns(this, options)
  }

  /**
   * The `count` events before a seq, or before the end. One request's scan is bounded.
   * @param {number} count @param {number | undefined} before @param {options.ShowOptions} shown
   */
  async #readBackwards(count, before, shown) {
    const { join, joinAcross, signal } = shown
    // One more event proves that the oldest joined event is whole.
    const needed = join ? count + 1 : count
    const most = Math.min(needed, PAGE_EVENTS_MAX)
    const page = await this.#page({
      ...shown,
      ...(before === undefined ? { last: most } : { before, limit: most }),
    })
    const [newestFirst, createdAt] = [page.events.reverse(), page.created_at]
    let [edge, startChecked] = [page.previous_cursor, 0]
    while (edge !== null && newestFirst.length < needed) {
      const oldest = newestFirst[newestFirst.length - 1]
      // The edge may cut a joined event. The next page then overlaps this one by an event, so that
      // the server decides whether both sides belong together.
      const start = oldest ? firstSeq(oldest) : 0
      const overlap = join && start !== startChecked && (joinAcross || start === edge) ? 1 : 0
      if (newestFirst.length === count && !overlap) break
      const limit = Math.min(needed - newestFirst.length + overlap, PAGE_EVENTS_MAX)
      const end = overlap ? start + 1 : edge
      const older = await this.#page({ ...shown, createdAt, before: end, limit })
      const beginning = overlap ? older.events.pop() : undefined
      if (join && beginning && firstSeq(beginning) < start) {
        const { events } = await this.#page({ cursor: start - 1, limit: 1, createdAt, signal })
        prepend(oldest, beginning, events[0], join)
      }
      newestFirst.push(...older.events.reverse())
      startChecked = start
      edge = older.previous_cursor
    }
    const events = newestFirst.slice(0, count).reverse()
    return {
      ...page,
      events,
      previous_cursor: count < newestFirst.length ? firstSeq(events[0]) : edge,
    }
  }

  /** One request's page. @param {options.PageOptions} options @returns {Promise<Page<any>>} */
  async #page(options) {
    /** @type {string | undefined} */ let named
    const page = await this._request("GET", "/events", {
      query: readQuery(options),
      signal: options.signal,
      onLife: life => (named = life),
    })
    return { ...page, created_at: requireLife(named, `GET ${this._path}/events`) }
  }

  /** The events after a cursor that exist now. @param {options.PageOptions} options */
  async *#readForwards({ cursor = 0, ...shown }) {
    for (let next = /** @type {number | null} */ (cursor); next !== null;) {
      const page = await this.#page({ ...shown, cursor: next })
      for (const event of page.events) {
        this._connection.closing.throwIfClosed()
        yield event
      }
      next = page.next_cursor
    }
  }

  /** Like `get`, but refuses another life of the id. @param {options.ShowOptions} options */
  async #getLife({ createdAt, signal }) {
    const record = await this.get({ signal })
    if ((createdAt ?? record.created_at) === record.created_at) return record
    // The server also recognizes a time that has lost its microseconds.
    const page = await this.#page({ createdAt, cursor: record.last_seq, limit: 1, signal })
    if (page.created_at === record.created_at) return record
    const message = `The session created at ${createdAt} is gone, and another has its id: read that from 0`
    const more = { status: 409, details: { next_cursor: 0 } }
    throw new StarciteError("resume_invalidated", message, `GET ${this._path}`, more)
  }

  /**
   * Yields stored events, and then live ones. Reconnects without a gap, and fails if the id has been reused.
   * @template [Payload=JsonObject] @param {options.FollowOptions} [options]
   * @returns {AsyncGenerator<Event<Payload>, void, void>}
   */
  follow(options = {}) {
    return this.#follow(options, false)
  }

  /**
   * @param {options.FollowOptions} options @param {boolean} startsInAnswer
   * @returns {AsyncGenerator<Event<any>, void, void>}
   */
  async *#follow(options, startsInAnswer) {
    const { signal, last, types, excludeTypes, join } = options
    const [path, query] = [`${this._path}/tail`, readQuery(options)]
    const pauseMs = shows(options, "run.ended") ? ANSWER_PAUSE_MS : FILTERED_ANSWER_PAUSE_MS
    let answerUntil = startsInAnswer ? performance.now() + pauseMs : 0
    const isInAnswer = () => performance.now() < answerUntil
    /** @param {Event<any>} event */
    const noted = event => {
      if (event?.metadata?.starcite_run !== undefined) {
        answerUntil = event.type === "run.ended" ? 0 : performance.now() + pauseMs
      }
      return event
    }
    // A tail may give up its search for the last events.
    const readsFirst = Boolean(last && (types || excludeTypes?.length || join))
    if (readsFirst) {
      const { events, next_cursor, last_seq, created_at } = await this.events(options)
      for (const event of events) {
        throwIfAborted(signal)
        this._connection.closing.throwIfClosed()
        yield noted(event)
      }
      // `last_seq` also counts events that arrived during the server's scan.
      Object.assign(query, { cursor: next_cursor ?? last_seq, last: undefined, created_at })
    }
    /** @param {string} [named] */
    const onOpen = named => void (query.created_at = requireLife(named, `GET ${path}`))
    const stream = this._connection.listen(path, {
      query,
      signal,
      onOpen,
      isInAnswer,
      hasBegun: readsFirst,
    })
    for await (const { event, id, data = "" } of stream) {
      if (event) {
        const details = JSON.parse(data)
        if (details.reason === "session_closed") return
        throw new StarciteError(details.reason, ENDS[details.reason] ?? data, `GET ${path}`, {
          details,
        })
      }
      // A stream that breaks goes on behind the last event that has come.
      if (id) [query.cursor, query.last] = [Number(id), undefined]
      if (data) yield noted(JSON.parse(data))
    }
  }

  /**
   * Begins a run, has `work` write the answer, and ends the run: as `failed` if `work` throws, as `stopped` if a reader has
   * asked for that.
   * @template T @param {(run: Run) => Promise<T> | T} work @param {options.RunOptions} [options]
   * @returns what `work` returns; nothing if the stop has aborted it
   */
  async run(work, options) {
    const run = await this.begin(options)
    let result
    try {
      result = await work(run)
    } catch (error) {
      // A model's call that was given the signal fails when a reader stops the run, each kind with an error of its own.
      if (!run.isStopped) {
        await run.end({ status: "failed" }).catch(() => {})
        throw error
      }
    }
    await run.end()
    return result
  }

  /** Begins a run that you end yourself. @param {options.RunOptions} [options] */
  async begin({ key, ttlSeconds = 30, signal, ...about } = {}) {
    const body = snake({ idempotencyKey: key ?? randomId(), ttlSeconds, ...about })
    // A run that starts after its caller has given up would lock the session. A caller with a key can still get that run.
    const needsResponse = key === undefined
    let isNew = false
    const onStatus = (/** @type {number} */ status) => (isNew = status === 201)
    const begun = this._request("POST", "/runs", { body, signal, needsResponse, onStatus })
    const { run, seq } = await unless(signal, begun).catch(error => {
      const end = { body: { status: "failed" } }
      if (needsResponse) {
        begun.then(({ run }) => this._request("POST", `/runs/${run}/end`, end)).catch(() => {})
      }
      throw error
    })
    return new Run(this, { run, seq, ttlSeconds, isNew })
  }

  /** Requests that the active run stop. Returns whether there is one. @param {options.StopOptions} [options] */
  async stop({ reason, signal } = {}) {
    const { id, run } = await this.#record(signal)
    if (id && !run) return false
    // A request that is repeated must not stop the next run.
    return (
      (await this._request("POST", `/runs/${run?.run ?? "current"}/stop`, {
        body: { reason },
        signal,
      })) !== undefined
    )
  }

  /** What `get` returns; empty if there is no session, or the token may not read it. @param {AbortSignal} [signal] */
  #record(signal) {
    return this.get({ signal }).catch(error => {
      if (![403, 404].includes(error.status)) throw error
      return /** @type {Partial<SessionRecord>} */ ({})
    })
  }

  /**
   * The payloads of the active run, from its first one to its end. With `since` those of runs that have ended after that
   * event come first: a page that has read the events up to there misses nothing.
   * @template [Payload=JsonObject] @param {options.AnswerOptions} [options]
   * @returns {AsyncGenerator<Payload, void, unknown>}
   */
  async *answer({ since, ...options } = {}) {
    const { run, last_seq, created_at } = await this.#getLife(options)
    const shown = { ...withRunBounds(options), createdAt: created_at }
    const isPart = (/** @type {Event<any>} */ event) =>
      isInRun(event) && !isRunEvent(event) && shows(options, event.type)
    // Every run before this seq has ended. One that a fork cut through has no event that says so.
    const end = run?.seq ?? last_seq
    const cursor =
      since !== undefined && since < end ? await this.#firstRunAfter(since, shown) : end
    if (cursor < end) {
      for await (const event of this.#readForwards({ ...shown, cursor, limit: PAGE_EVENTS_MAX })) {
        if (end < event.seq) break
        if (isPart(event)) yield event.payload
      }
    }
    if (!run) return
    for await (const event of this.#follow({ ...shown, cursor: run.seq }, true)) {
      if (event.type === "run.ended" && isRunEvent(event) && event.payload.run === run.run) return
      if (isPart(event)) yield /** @type {Payload} */ (event.payload)
    }
  }

  /**
   * The seq that began the first run with an event after `since`; infinite if there is none.
   * @param {number} since @param {options.ShowOptions} options
   */
  async #firstRunAfter(since, { createdAt, signal }) {
    for await (const event of this.#readForwards({
      cursor: since,
      limit: PAGE_EVENTS_MAX,
      createdAt,
      signal,
    })) {
      if (!isInRun(event)) continue
      if (isRunEvent(event) && event.type === "run.started") return event.seq
      for (let before = /** @type {number | null} */ (event.seq); before !== null;) {
        const page = await this.#page({
          before,
          types: ["run.started"],
          limit: 1,
          createdAt,
          signal,
        })
        const started = page.events.find(isRunEvent)
        if (started) return started.seq
        before = page.previous_cursor
      }
      return since
    }
    return Infinity
  }
}

/** @param {Starcite} client @param {Connection} connection @param {options.CreateOptions} [options] */
async function create(client, connection, { id, fork, signal, ...about } = {}) {
  checkOwners(about)
  const session = client.session(id === undefined ? `ses_${randomId()}` : id)
  // A fork shares events only under an id that the server chooses, and the key makes a retry find
  // that fork.
  const shared = id === undefined &&
    fork && { idempotency_key: session.id, fork: { ...fork, share: true } }
  const body = { id: session.id, fork, ...snake(about), ...shared }
  try {
    // The server may copy the events of a fork for ten minutes before it responds.
    const silenceMs = fork && 600_000
    const created = await connection.request("POST", "/v1/sessions", { body, signal, silenceMs })
    return shared ? client.session(created.id) : session
  } catch (/** @type {any} */ error) {
    // If the response to an earlier attempt was lost, an unchanged session is the one that this attempt created.
    if (error?.code !== "session_exists" || !error.isUnknown) throw error
    let made = await session.get({ signal })
    const seq = made.forked_from?.seq ?? 0
    if (made.version !== 1 || seq < made.last_seq || !client._isOwned(made, about)) throw error
    // It may still be getting the events of a fork.
    for (; made.last_seq < seq; made = await session.get({ signal })) await pause(200, signal)
    return session
  }
}

/**
 * Without its session's `created_at`, a reader could continue in a later session with the same id.
 * @param {string | undefined} named by the response @param {string} request
 */
function requireLife(named, request) {
  if (named) return named
  const message =
    "The response lacks the header starcite-created-at: a proxy must pass it on, and expose it to pages"
  throw new StarciteError("no_answer", message, request, { status: 200 })
}

/**
 * The query parameters of a page or a tail.
 * @param {options.PageOptions} options @returns {Query & { created_at?: string }}
 */
function readQuery({ createdAt, excludeTypes, joinAcross, joinIgnore, maxBytes, ...rest }) {
  return {
    ...rest,
    signal: undefined,
    created_at: createdAt ?? undefined,
    exclude_types: excludeTypes?.length ? excludeTypes : undefined,
    join_across: joinAcross || undefined,
    join_ignore: joinIgnore?.length ? joinIgnore : undefined,
    max_bytes: maxBytes,
  }
}

/** The server also splits a list's elements at commas. @param {readonly string[]} [types] */
const patternsOf = (types = []) => String(types).split(",").filter(Boolean)

/** @param {string} pattern @param {string} type */
const matches = (pattern, type) =>
  pattern.endsWith("*") ? type.startsWith(pattern.slice(0, -1)) : type === pattern

/** Whether a reader gets the events of a type. @param {options.ShowOptions} options @param {string} type */
const shows = ({ types, excludeTypes }, type) =>
  patternsOf(types ?? ["*"]).some(pattern => matches(pattern, type)) &&
  !patternsOf(excludeTypes).some(pattern => matches(pattern, type))

/**
 * Also shows where runs start and end. Otherwise a reader would miss the end, or join two answers.
 * @param {options.ShowOptions} options @returns {options.ShowOptions}
 */
const withRunBounds = options => ({
  ...options,
  types: options.types && [...options.types, "run.*"],
  excludeTypes: patternsOf(options.excludeTypes).filter(
    pattern => !RUN_BOUNDS.some(type => matches(pattern, type)),
  ),
})

/** @param {Event<any>} event */
const firstSeq = event => event.first_seq ?? event.seq

/**
 * Puts the beginning of a joined event before its rest. Both contain the text of `overlap`.
 * @param {Event<any>} rest @param {Event<any>} beginning @param {Event<any>} overlap
 * @param {string} path of the text
 */
function prepend(rest, beginning, overlap, path) {
  const names = path.split(".")
  const name = /** @type {string} */ (names.pop())
  const holder = (/** @type {Event<any>} */ { payload }) =>
    names.reduce((value, step) => value[step], payload)
  holder(rest)[name] =
    holder(beginning)[name] + holder(rest)[name].slice(holder(overlap)[name].length)
  rest.first_seq = firstSeq(beginning)
}

// src/core/client.js
// The entry point: a server or a cluster, and what concerns all of its sessions.

/** @typedef {{ kind: string, session_id?: string, last_seq?: number, [member: string]: unknown }} Change */

/** A node ends all its streams of changes at once, and each client then lists its sessions. They reconnect at random times within this period. */
const CHANGES_SPREAD_MS = 3000

/** The client of a server or a cluster. */
export class Starcite {
  #connection

  /**
   * With a list of one cluster's nodes, the client starts at the first, and moves on after a failure.
   * @param {string | readonly string[]} [url] the page's origin if absent @param {options.ClientOptions} [options]
   */
  constructor(url = "", options = {}) {
    const urls = (Array.isArray(url) ? checkUrls(url) : [url]).map(one => one.replace(/\/+$/, ""))
    this.#connection = new Connection([...new Set(urls)], options)
  }

  /** Vue wraps no object with a tag of its own in a proxy, which could not read private members. @internal */
  get [Symbol.toStringTag]() {
    return "Starcite"
  }

  /** Aborts when the client is closed. @returns {AbortSignal} */
  get signal() {
    return this.#connection.closing.signal
  }

  /**
   * Forgets the token, and ends all requests and streams. They and all later calls fail with
   * `client_closed`. Call it when the user signs out.
   */
  close() {
    this.#connection.close()
  }

  /** Returns a handle, without sending a request. @param {string} id @returns {Session} */
  session(id) {
    return new Session(this, this.#connection, id)
  }

  /** Creates a session. An id in use fails with `session_exists`. @param {options.CreateOptions} [options] */
  create(options) {
    return create(this, this.#connection, options)
  }

  /**
   * Creates a session unless it exists. With `owner` and a token, another owner's session fails with `wrong_owner`.
   * @param {string} id @param {options.OpenOptions} [options]
   */
  async open(id, options = {}) {
    checkOwners(options)
    const wanted = { ...options, id }
    delete wanted.acceptedOwners
    return this.create(wanted).catch(async error => {
      if (error.code !== "session_exists") throw error
      const session = this.session(id)
      if (this._comparesOwner(options)) await session._getOwned(options)
      return session
    })
  }

  /** A client without a token has no users to keep apart. @param {{ owner?: unknown }} owners @internal */
  _comparesOwner({ owner }) {
    return owner !== undefined && this.#connection.hasToken
  }

  /** @param {SessionRecord} record @param {options.Owners} owners @internal */
  _isOwned(record, owners) {
    if (!this._comparesOwner(owners)) return true
    const accepted = [owners.owner, ...(owners.acceptedOwners ?? [])]
    return accepted.some(owner => owner && belongsTo(record, owner))
  }

  /**
   * Yields the sessions that the token reaches. A filter that cannot be used, such as `undefined`, is an error.
   * @param {options.ListOptions} [options] @returns {AsyncGenerator<SessionRecord, void, void>}
   */
  async *list({ order, archived, include, limit, signal, ...filters } = {}) {
    const wanted = { order, archived, include, limit, ...listFilters(filters) }
    const { owner } = filters
    // The server's `owner` does not compare the tenant.
    const isOwned = (/** @type {SessionRecord} */ record) => !owner || belongsTo(record, owner)
    for (let page; page?.next_cursor !== null;) {
      const query = { ...wanted, cursor: page?.next_cursor }
      page = await this.#connection.request("GET", "/v1/sessions", { query, signal })
      for (const record of page.sessions.filter(isOwned)) {
        this.#connection.closing.throwIfClosed()
        yield record
      }
    }
  }

  /** Yields changes to all sessions, without replay: list them after each `open`. @param {options.Cancel} [options] */
  async *changes({ signal } = {}) {
    const frames = this.#connection.listen("/v1/changes", { signal, spreadMs: CHANGES_SPREAD_MS })
    for await (const { retry, data } of frames) {
      if (retry) yield /** @type {Change} */ ({ kind: "open" })
      if (data) yield /** @type {Change} */ (JSON.parse(data))
    }
  }

  /**
   * The changes of all sessions, at least once and in each session's order. Creates the feed unless it exists. A change is
   * acknowledged once the loop asks for the next one.
   * @template [Payload=JsonObject] @param {string} name @param {options.FeedOptions} [options]
   * @returns {AsyncGenerator<FeedChange<Payload>, void, void>}
   */
  feed(name, options) {
    return readFeed(this.#connection, name, options)
  }

  /** Deletes a feed, if it exists. The next `feed` with this name starts anew. @param {string} name @param {options.Cancel} [options] */
  async deleteFeed(name, { signal } = {}) {
    await this.#connection.request("DELETE", SUBSCRIPTIONS + encodeURIComponent(name), { signal })
  }

  /** Issues a token for a user or an agent. @param {options.TokenOptions} options @returns {Promise<IssuedToken>} */
  async issueToken({ signal, ...wanted }) {
    // Without the list, the token would reach all sessions of its user.
    if (
      "sessionIds" in wanted &&
      !(Array.isArray(wanted.sessionIds) && wanted.sessionIds.length > 0)
    ) {
      const message = "`sessionIds` must be a list of at least one id, or be left out"
      throw new StarciteError("invalid_issue_request", message, "POST /v1/auth/issue")
    }
    return this.#connection.request("POST", "/v1/auth/issue", { body: snake(wanted), signal })
  }
}

/** A wrong URL in a list would otherwise go unnoticed until a node fails. @param {any[]} urls */
function checkUrls(urls) {
  const invalid = (/** @type {string} */ message) =>
    new StarciteError("invalid_url", message, "new Starcite()")
  if (urls.length === 0) throw invalid("The list of URLs is empty")
  const place = urls.findIndex(url => typeof url !== "string" || !isHttpUrl(url))
  if (place === -1) return urls.map(url => url.trim())
  throw invalid(
    `"${urls[place]}" at index ${place} is not a string with a URL such as http://127.0.0.1:4000`,
  )
}

/** @param {string} text */
function isHttpUrl(text) {
  try {
    return /^https?:\/\//.test(new URL(text).href)
  } catch {
    return false
  }
}

/**
 * The query parameters for the filters of a list. Leaving one out would list the sessions of other
 * users, so each that cannot be sent is an error.
 * @param {Record<string, unknown>} filters
 */
function listFilters(filters) {
  // A default in the pattern would also replace `undefined`.
  const { metadata, ...others } = { metadata: {}, ...filters }
  /** @type {(name: string, cause: string) => StarciteError} */
  const invalid = (name, cause) => {
    const code = name.startsWith("metadata") ? "invalid_metadata" : "invalid_list_query"
    return new StarciteError(code, `The filter \`${name}\` ${cause}`, "GET /v1/sessions")
  }
  if (kindOf(metadata) !== "Object") {
    throw invalid("metadata", `must be a plain object, not ${kindOf(metadata)}`)
  }
  const named = Object.entries(Object(metadata)).map(([key, value]) => [`metadata.${key}`, value])
  /** @type {Record<string, string>} */ const query = {}
  for (const [name, value] of [...named, ...Object.entries(others)]) {
    if (name === "owner") {
      if (!isOwner(value)) throw invalid(name, "must have the strings `type` and `id`")
      query.owner = `${value.type}:${value.id}`
      continue
    }
    if (name !== "forkedFrom" && !name.startsWith("metadata.")) {
      throw invalid(name, "does not exist")
    }
    // The server reads such a name as a nested parameter.
    if (/\[.*\]$/s.test(name)) throw invalid(name, "cannot end in brackets")
    const hasText = ["string", "boolean", "bigint"].includes(typeof value) || Number.isFinite(value)
    if (!hasText) throw invalid(name, `must be a string, not ${kindOf(value)}`)
    query[name === "forkedFrom" ? "forked_from" : name] = String(value)
  }
  return query
}
