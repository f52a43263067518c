// The error of the client, and what a failed response means.
import { parsed } from "./wire.js"

/** The path of subscriptions, and so of feeds. Their errors have the form of Durable Streams. */
export const SUBSCRIPTIONS = "/v1/stream/__ds/subscriptions/"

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
export function refused(request, status, text) {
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
export function foreign(request, status, text) {
  const message = `A proxy has answered, and not the server: ${status} ${text.slice(0, 200)}`
  return new StarciteError("no_answer", message, request, { status, isUnknown: true })
}

/** The error for a request that `fetch` has failed. @param {string} request @param {string} url @param {any} cause */
export function unanswered(request, url, cause) {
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
export const isInvalid = error =>
  error instanceof StarciteError && [400, 413].includes(error.status)

/** Whether the same request may succeed later. @param {StarciteError} error */
export const isPassing = ({ code, status }) =>
  !["no_streaming", "invalid_url", "client_closed"].includes(code) &&
  ([0, 408, 429, 499].includes(status) || 500 <= status)

/** Names a value for an error, such as `undefined`, `NaN`, `Array` or `Map`. @param {unknown} value */
export function kindOf(value) {
  const isNamed = value === undefined || value === null || typeof value === "number"
  return isNamed ? String(value) : Object.prototype.toString.call(value).slice(8, -1)
}
