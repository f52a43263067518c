// The entry point: a server or a cluster, and what concerns all of its sessions.
/** @import { IssuedToken } from "../../types/api.js" */
/** @import { JsonObject } from "../../types/api.js" */
/** @import * as options from "./options.js" */
/** @import { FeedChange } from "./feed.js" */
/** @import { SessionRecord } from "./session.js" */
import { Connection } from "./connection.js"
import { SUBSCRIPTIONS, StarciteError, kindOf } from "./errors.js"
import { readFeed } from "./feed.js"
import { belongsTo, checkOwners, isOwner } from "./owners.js"
import { Session, create } from "./session.js"
import { snake } from "./wire.js"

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
