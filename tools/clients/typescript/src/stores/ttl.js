/**
 * Gives a store's TTL to sessions that were created with another TTL, or with none. The package
 * does not export this file.
 *
 * A session's record shows when it expires, but not whether that time is fixed. Only a TTL moves
 * with an append, so the store compares the records before and after its own append.
 *
 * @import { Session, SessionRecord } from "../../starcite.js"
 */

/** A store's TTL. Without `seconds`, each session keeps its expiry. */
export class Ttl {
  #seconds
  #hasWarned = false

  /** @param {number} [seconds] */
  constructor(seconds) {
    this.#seconds = seconds
  }

  /** Surrounds appends to the session. @param {Session} session @param {() => Promise<void>} append */
  async applying(session, append) {
    if (!this.#seconds) return append()
    const before = await session.get().catch(error => {
      // The append would wait for an unavailable server for a second period of retries.
      if (!error?.status || 500 <= error.status) throw error
      this.#tolerate(error)
    })
    await append()
    if (before && this.#differs(before)) {
      await this.#replace(session, before).catch(error => this.#tolerate(error))
    }
  }

  /** @param {SessionRecord} record */
  #differs({ expires_at, last_event_at, created_at }) {
    return (
      !expires_at ||
      (Date.parse(expires_at) - Date.parse(last_event_at ?? created_at)) / 1000 !== this.#seconds
    )
  }

  /** @param {Session} session @param {SessionRecord} before */
  async #replace(session, before) {
    const after = await session.get()
    const hasSameRule = before.created_at === after.created_at && before.version === after.version
    if (
      !after.expires_at ||
      (hasSameRule && before.expires_at !== after.expires_at && this.#differs(after))
    ) {
      await session.update({ ttlSeconds: this.#seconds, expectedVersion: after.version })
    }
  }

  /** A failure leaves the expiry unchanged, and the next write retries. @param {any} error */
  #tolerate(error) {
    if (
      this.#hasWarned ||
      ["session_not_found", "expected_version_conflict"].includes(error.code)
    ) {
      return
    }
    this.#hasWarned = true
    console.warn(
      `Starcite cannot apply ttlSeconds=${this.#seconds}: ${error.request}: ${error.code}: ${error.message}`,
    )
  }
}
