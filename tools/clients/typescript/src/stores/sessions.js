/** How the stores for agent frameworks name and find their sessions. The package does not export this file. */
/** @import { Owner, Owners } from "../core/options.js" */
/** @import { Session, SessionRecord, Starcite } from "../../starcite.js" */

/** The sessions whose handle a store keeps. Each handle is a producer, which the server must remember. */
const HANDLES_MAX = 1000

/** The sessions of one store. Their ids begin with its prefix. */
export class Sessions {
  #starcite
  #prefix
  #ttlSeconds
  /** The least recently used is first. @type {Map<string, Session>} */
  #handles = new Map()

  /** @param {Starcite} starcite @param {string} prefix @param {number} [ttlSeconds] */
  constructor(starcite, prefix, ttlSeconds) {
    this.#starcite = starcite
    this.#prefix = prefix
    this.#ttlSeconds = ttlSeconds
  }

  /** A different id for each list of names, as in the client for Python. @param {string[]} names */
  id(names) {
    return [this.#prefix, ...names].map(encodeURIComponent).join(":")
  }

  /** Sends nothing. @param {string[]} names */
  get(names) {
    const id = this.id(names)
    const session = this.#handles.get(id) ?? this.#starcite.session(id)
    this.#handles.delete(id)
    this.#handles.set(id, session)
    if (HANDLES_MAX < this.#handles.size) {
      this.#handles.delete(this.#handles.keys().next().value ?? id)
    }
    return session
  }

  /**
   * Creates a session unless it exists.
   * @param {Session} session @param {Record<string, unknown>} metadata @param {Owners} owners
   */
  async create({ id }, metadata, owners) {
    await this.#starcite.open(id, {
      metadata: { ...metadata, store: this.#prefix },
      ttlSeconds: this.#ttlSeconds,
      ...owners,
    })
  }

  /**
   * @param {Record<string, string>} metadata @param {{ owner?: Owner }} filter
   * @returns {AsyncGenerator<SessionRecord & { metadata: Record<string, any> }, void, void>}
   */
  list(metadata, filter) {
    return this.#starcite.list({
      ...filter,
      metadata: { ...metadata, store: this.#prefix },
      archived: "all",
    })
  }
}

/**
 * For `catch`: ignores that a session does not exist, or was replaced between two requests.
 * @param {any} error @returns {undefined}
 */
export function ignoreGone(error) {
  if (!["session_not_found", "resume_invalidated"].includes(error?.code)) throw error
}
