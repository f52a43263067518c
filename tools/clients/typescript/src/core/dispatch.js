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
export function fetchLean(url, init) {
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
