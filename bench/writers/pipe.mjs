/** Writes live answers with the TypeScript client. `bench/src/live/library.rs` has the protocol. */
import { once } from "node:events"
import process from "node:process"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"

import { Starcite } from "../../tools/clients/typescript/starcite.js"

/**
 * @typedef {object} Plan
 * @property {string[]} urls
 * @property {string[]} sessions
 * @property {string[]} words
 * @property {number} rate tokens a second of all answers
 * @property {number} tokens of all answers
 * @property {number} warmup_millis
 */

const input = createInterface({ input: process.stdin }).on("close", () => process.exit())
/** @type {Plan} */
const plan = JSON.parse((await once(input, "line"))[0])
const origin = once(input, "line").then(([line]) => Number(line))
/** @type {number[]} */
const lags = []
let unfinished = plan.sessions.length

const nowMillis = () => Number(process.hrtime.bigint()) / 1e6

/** @param {number} n */
const token = n => ({ type: "text-delta", id: "t0", delta: plan.words[n % plan.words.length], n })

/** Yields each token of an answer when it is due. @param {number} answer */
async function* model(answer) {
  yield token(0)
  const start = await origin
  for (let n = 1, number = answer; number < plan.tokens; n++, number += plan.sessions.length) {
    const due = Math.floor((number * 1000) / plan.rate)
    let lag
    // A timer of Node may fire early.
    while ((lag = nowMillis() - start - due) < 0) await sleep(Math.ceil(-lag))
    if (plan.warmup_millis <= due) lags.push(lag)
    if (plan.tokens <= number + plan.sessions.length) finish()
    yield token(n)
  }
  if (plan.tokens <= answer) finish()
}

function finish() {
  if (--unfinished !== 0) return
  const sorted = Float64Array.from(lags).sort()
  console.log(`lag ${1000 * (sorted[Math.floor(0.99 * sorted.length)] ?? 0)}`)
}

const options = process.env.STARCITE_BENCH_BATCHES === undefined ? {} : { streamUploads: false }
const clients = plan.urls.map((_, first, urls) => new Starcite([...urls.slice(first), ...urls.slice(0, first)], options))
const runs = []
for (const [answer, id] of plan.sessions.entries()) {
  runs.push(await clients[answer % clients.length].session(id).begin())
}
console.log("ready")
// The runs stay active, because the end of a run would make its reader reconnect.
await Promise.all(runs.map((run, answer) => run.pipe(model(answer))))
