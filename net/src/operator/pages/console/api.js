// Requests to the operator's routes.

const TIMEOUT_MS = 15_000

/** The tab keeps the token until it is closed. */
export const token = {
  get: () => sessionStorage.getItem("token"),
  set: (/** @type {string} */ value) => sessionStorage.setItem("token", value),
  clear: () => sessionStorage.removeItem("token"),
}

export class RequestError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message)
    this.status = status
  }
}

/** @typedef {Record<string, string | number | null | undefined>} Query */

/** A path with the parameters that have a value. @param {string} path @param {Query} query */
export function withQuery(path, query) {
  const pairs = Object.entries(query).filter(([, value]) => (value ?? "") !== "")
  const search = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)]))
  return pairs.length ? `${path}?${search}` : path
}

/**
 * @param {string} path below `/ops/`
 * @param {{ method?: string, signal?: AbortSignal, exact?: boolean }} options
 *   `exact` keeps the digits of numbers that JavaScript would round, for `JSON.stringify`.
 * @returns {Promise<any>}
 */
export async function request(path, { method, signal, exact }) {
  const timeout = AbortSignal.timeout(TIMEOUT_MS)
  const response = await fetch(`ops/${path}`, {
    method,
    // A header with other characters would fail here, and look like a node that is down.
    headers: { "x-starcite-ops-token": encodeURI(token.get() ?? "") },
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  })
  if (response.ok) return JSON.parse(await response.text(), exact ? keepDigits : undefined)
  const body = await response.json().catch(() => ({}))
  throw new RequestError(response.status, body.message ?? `HTTP status ${response.status}`)
}

/** @param {string} _name @param {unknown} value @param {{ source?: string }} [context] */
function keepDigits(_name, value, context) {
  const isRounded = typeof value === "number" && context && context.source !== String(value)
  return isRounded ? /** @type {any} */ (JSON).rawJSON(context.source) : value
}

/**
 * @param {string} id @param {AbortSignal} signal
 * @returns {Promise<Session | undefined>} nothing if no session has the id, or can have it
 */
export async function findSession(id, signal) {
  // The browser would resolve these as folders.
  if (["", ".", ".."].includes(id)) return undefined
  return request(`sessions/${encodeURIComponent(id)}`, { signal, exact: true }).catch(error => {
    if (![400, 404].includes(error.status)) throw error
  })
}
