// Gets the token for each request, and replaces one that is of no use.
/** @import * as options from "./options.js" */
import { StarciteError } from "./errors.js"
import { throwIfAborted } from "./signals.js"
import { unless } from "./waiting.js"

/** A timer with a longer delay fires at once. */
const TIMER_MS_MAX = 2 ** 31 - 1

/** The client's token: a fixed one, or the latest result of the application's function. @internal */
export class Tokens {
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
