// What the client leaves behind when it gives up: after a sign-out, an outage or a proxy's timeout.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { serve, texts } from "./server.js"

const server = await serve({ after })
await server.ready()
const backend = new Starcite(server.url)
const CLOSED = { name: "StarciteError", code: "client_closed" }

test("a closed client ends its streams, and uses its token no more", async () => {
  const { id } = await backend.create()
  await backend.session(id).appendBatch([{ type: "a" }, { type: "b" }])
  await backend.create()
  const signals = []
  let tokens = 0
  const starcite = new Starcite(server.url, {
    token: () => `token-${++tokens}`,
    fetch: (url, init) => (signals.push(init.signal), fetch(url, init)),
  })
  const chat = starcite.session(id)
  // Each of these has more to yield than its reader has taken.
  const unread = [chat.follow(), chat.follow({ last: 2, types: ["a", "b"] }), starcite.list()]
  for (const stream of unread) await stream.next()
  const waiting = chat.follow({ cursor: 2 }).next()
  const run = await chat.begin()
  await waiting
  const pending = assert.rejects(chat.follow({ types: ["never"] }).next(), CLOSED)

  starcite.close()
  starcite.close()
  assert.ok(starcite.signal.aborted && signals.every(signal => signal.aborted))
  const sent = signals.length
  await pending
  for (const stream of unread) await assert.rejects(stream.next(), CLOSED)
  for (const call of [chat.get(), chat.append("c"), run.end()]) await assert.rejects(call, CLOSED)
  await eventually(() => run.signal.reason?.code, "client_closed")
  assert.deepEqual([signals.length, tokens], [sent, 1])
})

test("a close ends the waits for a token and for a retry", async () => {
  const waitsForToken = new Starcite(server.url, { token: () => new Promise(() => {}) })
  const busy = async () => new Response("Busy", { status: 503, headers: { "retry-after": "5" } })
  for (const starcite of [waitsForToken, new Starcite(server.url, { fetch: busy })]) {
    const creating = assert.rejects(starcite.create(), CLOSED)
    await pause(20)
    starcite.close()
    await creating
  }
})

for (const streamUploads of [undefined, true, false]) {
  test(`a pipe sends nothing after a lost part, with streamUploads ${streamUploads}`, async () => {
    const [outage, modelEnd] = [new EventTarget(), new EventTarget()]
    const next = target => new Promise(resolve => target.addEventListener("end", resolve))
    let isDown = false
    async function failing(url, init) {
      // A probe has no run.
      const hasParts = url.includes("/append?run=") || String(init.body).includes("lost")
      if (!isDown || !hasParts) return fetch(url, init)
      isDown = false
      const ended = next(modelEnd)
      outage.dispatchEvent(new Event("end"))
      await ended
      throw new TypeError("fetch failed")
    }
    const starcite = new Starcite(server.url, { fetch: failing, retryMs: 0, streamUploads })
    const chat = await starcite.create()
    const run = await chat.begin()
    await run.pipe(["kept"])

    async function* model() {
      const sending = next(outage)
      isDown = true
      yield "lost"
      await sending
      // A plain append ends the upload, so the later parts have requests of their own.
      void run.append("note")
      yield* ["later", "x".repeat(400_000), "last"]
      modelEnd.dispatchEvent(new Event("end"))
    }
    await assert.rejects(run.pipe(model()), { code: "no_answer" })
    await run.end({ status: "failed" })
    const { events } = await chat.events({ types: ["token", "note"] })
    assert.deepEqual(texts(events), ["kept", undefined])
  })
}

for (const status of [408, 499, 502]) {
  test(`after a proxy's ${status}, the client pauses, moves on, and gives up in time`, async () => {
    const hosts = []
    async function proxy(url) {
      hosts.push(new URL(url).port)
      return new Response("Timeout", { status })
    }
    const urls = ["http://127.0.0.1:1", "http://127.0.0.1:2"]
    const starcite = new Starcite(urls, { fetch: proxy, retryMs: 1500, silenceMs: 15_000 })
    const expected = { code: "no_answer", status, isUnknown: true }
    await assert.rejects(starcite.session("a").append("a"), expected)
    assert.deepEqual(hosts.slice(0, 2), ["1", "2"])
    assert.ok(hosts.length <= 6, `${hosts.length} requests`)
  })
}
