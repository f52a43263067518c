// One seed: its choices, its faults, and the order of its steps.
import assert from "node:assert/strict"
import { createHash } from "node:crypto"
import { setTimeout as pause } from "node:timers/promises"
import { loadMessages } from "../../../src/ai/index.js"
import { Starcite } from "../../../starcite.js"
import { dice, numbers } from "../../server.js"
import { Backend } from "./backend.js"
import { checkHistory, checkTab } from "./rules.js"
import { Tab } from "./tab.js"

const STEPS = 30
/** A rule that is still broken after so much silence stays broken. */
const SILENCE_MS = 60_000
/** A log of this length means that a page repeats its requests without end. */
const LOG_LINES_MAX = 2000

export class Scenario {
  /** Every message and edit that a user has typed, by its text. */
  typed = new Map()
  /** The user's response to each tool call, by the call's id. */
  responses = new Map()
  /** What the rules have found while the tabs were in use. */
  violations = []
  #log = []
  #hasFaults = true
  #startedAt = performance.now()
  #notedAt = 0

  constructor(url, seed) {
    this.url = url
    this.id = `seed-${seed}`
    // Neighbouring seeds would begin with similar choices.
    this.choose = dice(createHash("sha256").update(this.id).digest().readUInt32BE() % 2 ** 30 || 1)
    this.usesQueue = this.choose([true, true, true, false])
    this.faultPercent = this.choose([5, 15, 30])
    this.session = new Starcite(url).session(this.id)
    this.backend = new Backend(this)
  }

  /** Records an event. Its place in the log serves as the time. */
  note(text) {
    this.#notedAt = performance.now()
    return this.#log.push(`${Math.round(this.#notedAt - this.#startedAt)} ms: ${text}`)
  }

  isFault() {
    return this.#hasFaults && this.choose(numbers(100)) < this.faultPercent
  }

  async delay() {
    if (this.isFault()) await pause(this.choose([10, 40, 120, 300]))
  }

  async run() {
    const tabs = [new Tab(this, "a"), new Tab(this, "b")]
    try {
      for (let step = 0; step < STEPS; step++) {
        this.choose(tabs).act()
        await pause(this.choose([0, 5, 20, 50, 120]))
      }

      this.note("the failures end")
      this.#hasFaults = false
      for (const tab of tabs) tab.page.failingPosts = 0
      for (const tab of tabs) tab.show()
      await this.#settle(tabs)
    } catch (error) {
      const log = this.#log.join("\n")
      throw new Error(`${error.message}\nqueue: ${this.usesQueue}\n${log}`, { cause: error })
    } finally {
      for (const tab of tabs) tab.close()
    }
  }

  /** Waits until nothing happens any more and the rules hold. */
  async #settle(tabs) {
    for (;;) {
      const { length } = this.#log
      await pause(100)
      if (this.violations.length > 0) throw new Error(this.violations.join("\n"))
      if (length > LOG_LINES_MAX) throw new Error("The requests do not end")
      const isLate = performance.now() - this.#notedAt > SILENCE_MS
      if (!isLate && (this.#log.length > length || !this.backend.isIdle)) continue

      const stored = await loadMessages(this.session).catch(ifMissing({ messages: [] }))
      const events = await this.#readEvents()
      try {
        for (const tab of tabs) checkTab(tab, stored.messages, this)
        checkHistory(events, tabs, this)
        assert(this.backend.isIdle, "The route does not finish")
        if (this.#log.length === length) return
      } catch (error) {
        if (isLate) throw error
        await pause(300)
      }
    }
  }

  async #readEvents() {
    const wanted = { last: 1000, types: ["ai.message"] }
    return (await this.session.events(wanted).catch(ifMissing({ events: [] }))).events
  }
}

const ifMissing = value => error => {
  if (error.code !== "session_not_found") throw error
  return value
}
