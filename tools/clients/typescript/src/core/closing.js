// Ends all that a client does when the application closes it.
import { StarciteError } from "./errors.js"
import { abortWith, reasonOf } from "./signals.js"
import { onAbort } from "./waiting.js"

/**
 * It creates no `AbortController` in advance: a Cloudflare Worker shares a client between its
 * requests, which cannot share a signal.
 * @internal
 */
export class Closing {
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
