// A key stores one event or one batch, with and without a token, whichever run repeats it.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { Starcite } from "../starcite.js"
import { serveWithTokens } from "./issuer.js"
import { keyedCalls, repeat } from "./keyed.js"
import { network, numbers, serve } from "./server.js"

const [open, secured] = await Promise.all([serve({ after }), serveWithTokens({ after })])
await open.ready()

for (const [name, server, token] of [
  ["without a token", open],
  ["with a token", secured.server, secured.sign(3600)],
]) {
  describe(name, () => {
    const starcite = new Starcite(server.url, { token })

    test("a repetition stores nothing, and other content is refused", async () => {
      await repeat(starcite, starcite)
    })

    test("a batch of another length is refused", async () => {
      const chat = await starcite.create()
      const batch = (writer, count) =>
        writer.appendBatch(
          numbers(count).map(n => ({ type: "step", payload: { n } })),
          { key: "k" },
        )
      await batch(chat, 3)
      for (const count of [2, 4]) {
        await assert.rejects(batch(chat, count), { status: 409 })
        await chat.run(run => assert.rejects(batch(run, count), { code: "idempotency_conflict" }))
      }
      assert.equal((await chat.events({ types: ["step"] })).events.length, 3)
    })

    test("a repetition is found behind many events, and a fork has no keys", async () => {
      const chat = await starcite.create()
      const first = await chat.run(run => keyedCalls.event(run, 1))
      await chat.appendBatch(numbers(250).map(() => ({ type: "charge" })))
      assert.equal((await chat.run(run => keyedCalls.event(run, 1)))[0].seq, first[0].seq)
      assert.equal((await keyedCalls.event(await chat.fork(), 1))[0].deduped, false)
    })

    test("the longest batch is stored once after a lost response", async t => {
      const { id } = await starcite.create()
      const net = await network(t, server.port)
      const losing = (url, init) => {
        if (init.method === "POST" && net.connections === 1) net.lost = 1
        return fetch(url, init)
      }
      const chat = new Starcite(net.url, { token, fetch: losing }).session(id)
      const events = numbers(1000).map(() => ({ type: "step" }))
      const receipts = await chat.appendBatch(events, { key: "k", expectedSeq: 0 })
      assert.deepEqual([receipts[999].deduped, (await chat.get()).last_seq], [true, 1000])
    })
  })
}

test("another user's decision is no repetition", async () => {
  const as = id => new Starcite(secured.server.url, { token: secured.sign(3600, { sub: id }) })
  const { id } = await as("service:a").create()
  await keyedCalls.event(as("service:a").session(id), 1)
  await assert.rejects(keyedCalls.event(as("service:b").session(id), 1), {
    code: "idempotency_conflict",
  })
})
