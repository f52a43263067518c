// Writes answers, and records the requests that carry them.
import assert from "node:assert/strict"
import { setTimeout as pause } from "node:timers/promises"

/** A `fetch` of which no client knows anything yet. `appends` has the kind of each append request. */
export function recorder(send = fetch) {
  const appends = []
  const kindOf = (url, { body }) => {
    if (!url.includes("producer_id=")) return "batch"
    if (!url.includes("run=")) return "probe"
    return typeof body === "string" ? "whole" : "upload"
  }
  return {
    appends,
    count: kind => appends.filter(other => other === kind).length,
    fetch(url, init) {
      const kind = url.includes("/append") ? kindOf(url, init) : undefined
      if (kind) appends.push(kind)
      return send(url, init, kind)
    },
  }
}

/** Pipes 50 words a second until `isDone(count)`. Checks that they are stored, by default as one message. */
export async function answerUntil(chat, isDone, { isOneMessage = true } = {}) {
  async function* model() {
    const start = performance.now()
    for (let n = 0; !(await isDone(n)); n++) {
      yield pause(Math.max(1, start + 20 * n - performance.now()), `${n} `)
    }
  }
  const [cursor, text] = await chat.run(async run => [run.seq, await run.pipe(model())])
  const { events } = await chat.events({ last: 1000, types: ["token"], join: "text" })
  const messages = events.filter(({ seq }) => cursor < seq).map(({ payload }) => payload.text)
  assert.deepEqual(isOneMessage ? messages : [messages.join("")], [text])
}
