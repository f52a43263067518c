// Notices that a connection has gone silent.

/** Limits each of a request's waits. They share a timer, because a stream waits once for each token. @internal */
export class Silence {
  #onTimeout
  #limitMs = 0
  /** Undefined between waits. @type {number | undefined} */ #dueAt
  /** @type {any} */ #timer

  /** @param {(limitMs: number) => void} onTimeout */
  constructor(onTimeout) {
    this.#onTimeout = onTimeout
  }

  /** @param {number} limitMs */
  start(limitMs) {
    if (limitMs < this.#limitMs) this.close()
    this.#limitMs = limitMs
    this.#dueAt = performance.now() + limitMs
    this.#timer ??= setTimeout(() => this.#check(), limitMs)
  }

  stop() {
    this.#dueAt = undefined
  }

  close() {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #check() {
    this.#timer = undefined
    if (this.#dueAt === undefined) return
    const leftMs = Math.ceil(this.#dueAt - performance.now())
    if (leftMs <= 0) this.#onTimeout(this.#limitMs)
    else this.#timer = setTimeout(() => this.#check(), leftMs)
  }
}
