/**
 * The options `owner` and `acceptedOwners` of the stores. The package does not export this file.
 *
 * @import { Owner, Owners } from "../core/options.js"
 * @import { Session, SessionRecord, Starcite } from "../../starcite.js"
 */
/**
 * `owner` is whom a store's sessions belong to, or a function from a chat's key to its owner. The
 * store also uses the existing sessions of `acceptedOwners`, and no others.
 * @template Key
 * @typedef {{ owner?: Owner | ((key: Key) => Owner | PromiseLike<Owner>), acceptedOwners?: readonly Owner[] | undefined }} OwnerOptions
 */

/**
 * Keeps a store to its owner's sessions. It remembers no result, since another owner can reuse an
 * id, and a function can return another user for each request.
 * @template Key
 */
export class Ownership {
  #starcite
  #options

  /** @param {Starcite} starcite @param {OwnerOptions<Key>} options */
  constructor(starcite, options) {
    if (("owner" in options || options.acceptedOwners?.length) && !options.owner) {
      throw new TypeError(`\`owner\` must be an owner or a function, not ${options.owner}`)
    }
    this.#starcite = starcite
    this.#options = options
  }

  /** The options of `open` for a chat. @param {Key} key @returns {Promise<Owners>} */
  async of(key) {
    const { owner: option, acceptedOwners } = this.#options
    if (!option) return {}
    const owner = typeof option === "function" ? await option(key) : option
    // An owner cannot be added later, and deleting the user's chats would miss this one.
    if (!owner) {
      throw new TypeError(`The function \`owner\` returned ${owner} for ${JSON.stringify(key)}`)
    }
    return { owner, acceptedOwners }
  }

  /** The options of `create` for a chat. @param {Key} key @returns {Promise<{ owner?: Owner }>} */
  async ofNew(key) {
    const { owner } = await this.of(key)
    return owner ? { owner } : {}
  }

  /** Reads a chat's record. Fails with `wrong_owner` for another owner's. @param {Session} session @param {Key} key @param {AbortSignal} [signal] */
  async get(session, key, signal) {
    return session._getOwned({ ...(this.#compares && (await this.of(key))), signal })
  }

  /**
   * Fails with `wrong_owner` for another owner's session. Returns false if it has found none.
   * @param {Session} session @param {Key} key
   */
  async check(session, key) {
    if (!this.#compares) return true
    try {
      return Boolean(await this.get(session, key))
    } catch (/** @type {any} */ error) {
      if (error?.code !== "session_not_found") throw error
      return false
    }
  }

  /** Whether a list may show this session. @param {SessionRecord} record @param {Key} key */
  async accepts(record, key) {
    return !this.#compares || this.#starcite._isOwned(record, await this.of(key))
  }

  /** The filter with which the server omits the sessions that `accepts` would refuse. @returns {{ owner?: Owner }} */
  get filter() {
    const { owner, acceptedOwners } = this.#options
    return this.#compares && typeof owner === "object" && !acceptedOwners?.length ? { owner } : {}
  }

  get #compares() {
    return this.#starcite._comparesOwner(this.#options)
  }
}
