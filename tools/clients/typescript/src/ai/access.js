/**
 * Decides which chats a request may reach. The page names its chat, and a backend's token reaches
 * all of them, so the route must compare the owner.
 *
 * @import { Members, Owner, Owners } from "../core/options.js"
 * @import { RespondOptions } from "./route.js"
 * @import { Session, Starcite } from "../../starcite.js"
 */
import { StarciteError } from "../../starcite.js"

const NEEDS_OWNER =
  "`respond` has a backend's token, so a page could name any user's chat. Pass the signed-in " +
  'user as `{ owner: { type: "user", id } }`, or `{ anyOwner: true }` after your own check.'

/**
 * Whom a token stands for. With STARCITE_AUTH_JWT_PRINCIPAL, only the server knows the type, and the
 * whole `sub` is the id. `hosted` has the claims of an issuer's token.
 * @typedef {Partial<Pick<Owner, "type" | "id">> & { hosted?: { sub: string, sessionId: unknown } }} Holder
 */

export class Access {
  /** The actor on whose behalf the route writes, if it is known. @type {string | undefined} */ actor
  /** That actor, if the events will name the backend instead. @type {string | undefined} */ author
  /** The owner of a new chat, unless the token implies it. @type {Owners} */ #creation = {}
  /** The owners of the chats that the request may reach. @type {Owners | undefined} */ #accepted
  /** The id of a holder that may be a backend. @type {string | undefined} */ #doubtedId
  #session

  /**
   * @param {Starcite} starcite @param {string} id of the chat @param {RespondOptions} options
   * @returns {Promise<Access>} rejects with a `TypeError` if nothing limits the request's reach
   */
  static async of(starcite, id, options) {
    const session = starcite.session(id)
    const token = await session._connection.token()
    return new Access(session, token ? holderOf(token) : undefined, options)
  }

  /** @param {Session} session @param {Holder | undefined} holder @param {RespondOptions} options */
  constructor(session, holder, options) {
    const { owner, acceptedOwners, anyOwner } = options
    if ("owner" in options && ![owner?.type, owner?.id].every(part => typeof part === "string")) {
      throw new TypeError("`owner` must have the strings `type` and `id`")
    }
    this.#session = session
    const isBackend = holder?.type === "service"
    /** @type {Owner | undefined} */
    const self =
      holder?.id && !isBackend ? { type: holder.type ?? "user", id: holder.id } : undefined
    const user = owner ?? self
    this.actor = user && `${user.type}:${user.id}`
    // The server lets only a service name an owner.
    if (owner && owner.id !== self?.id) {
      this.#creation = { owner }
      this.author = this.actor
    }

    if (anyOwner === true || !holder) return
    if (owner) this.#accepted = { owner, acceptedOwners }
    else if (isBackend) throw new TypeError(NEEDS_OWNER)
    // Some issuers name a sign-in in `session_id`, which confines the token to nothing.
    else if (holder.hosted && self?.type === "user" && holder.hosted.sessionId !== session.id) {
      const { sub } = holder.hosted
      /** @type {Owner[]} */
      const others = [{ type: "user", id: sub }, ...(acceptedOwners ?? [])]
      this.#accepted = { owner: self, acceptedOwners: others }
      this.#doubtedId = sub
    }
  }

  /**
   * Refuses the chat of another owner.
   * @returns {Promise<string | undefined>} the `created_at` that later reads must find, if any
   */
  async check() {
    if (!this.#accepted) return undefined
    try {
      return (await this.#session._getOwned(this.#accepted)).created_at
    } catch (error) {
      if (!this.#doubtedId || !isWrongOwner(error)) throw error
      const { type, id } = (await this.#session.get()).creator_principal
      throw type === "service" && id === this.#doubtedId ? new TypeError(NEEDS_OWNER) : error
    }
  }

  /** Creates the chat unless it exists. `check` must follow. @param {Members | undefined} metadata */
  async create(metadata) {
    const { client, id } = this.#session
    await client.create({ id, metadata, ...this.#creation }).catch(error => {
      if (error?.code !== "session_exists") throw error
    })
  }
}

/** @param {unknown} error */
const isWrongOwner = error => error instanceof StarciteError && error.code === "wrong_owner"

/**
 * Reads the route's own token, which the server verifies. One that names no user or agent counts as
 * a backend's.
 * @param {string} token @returns {Holder}
 */
function holderOf(token) {
  const [kind, encoded] = token.split(".")
  const { sub, principal_type, session_id } = parseClaims(encoded)
  if (kind === "scb1" || typeof sub !== "string" || sub === "") return { type: "service" }
  if (kind === "scp1") return { type: principal_type, id: sub }
  const [, type, id] = /^(user|agent|service|svc|org):(.+)/s.exec(sub) ?? []
  const hosted = { sub, sessionId: session_id }
  if (!type) return { id: sub, hosted }
  return type === "user" || type === "agent" ? { type, id, hosted } : { type: "service" }
}

/** @param {string} encoded JSON in base64url @returns {Record<string, any>} no members if it is not */
function parseClaims(encoded) {
  try {
    const binary = atob(encoded.replaceAll("-", "+").replaceAll("_", "/"))
    const bytes = Uint8Array.from(binary, byte => byte.charCodeAt(0))
    return JSON.parse(new TextDecoder().decode(bytes)) ?? {}
  } catch {
    return {}
  }
}
