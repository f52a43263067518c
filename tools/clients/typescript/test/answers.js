// Writes answers, and records the requests that carry them.
import assert from "node:assert/strict"
import { setTimeout as pause } from "node:timers/promises"

/**
 * How much longer the second and the third probe pause. A busy server can read a whole probe at
 * once, and the client gives up uploads after three such probes.
 */
const PROBE_DELAYS_MS = [0, 2000, 10_000]

function withLateEnd(body, ms) {
  let lines = 0
  const transform = async (line, out) => out.enqueue(lines++ ? await pause(ms, line) : line)
  return body.pipeThrough(new TransformStream({ transform }))
}

/** A `fetch` of which no client knows anything yet. `appends` has the kind of each append request. */
export function recorder(send = fetch) {
  const appends = []
  const kindOf = (url, { body }) => {
    if (!url.includes("producer_id=")) return "batch"
    if (!url.includes("run=")) return "probe"
    return typeof body === "string" ? "whole" : "upload"
  }
  const count = kind => appends.filter(other => other === kind).length
  return {
    appends,
    count,
    fetch(url, init) {
      const kind = url.includes("/append") ? kindOf(url, init) : undefined
      const delayMs = kind === "probe" && PROBE_DELAYS_MS[count("probe")]
      if (kind) appends.push(kind)
      return send(url, delayMs ? { ...init, body: withLateEnd(init.body, delayMs) } : init, kind)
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
