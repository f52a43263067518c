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

    const steps = count => numbers(count).map(n => ({ type: "step", payload: { n } }))
    const batch = (writer, count) => writer.appendBatch(steps(count), { key: "k" })
    /** That version's request, with the key as the producer. */
    function batchOf070(chat, count) {
      const events = steps(count).map((event, index) => {
        return { ...event, producer_id: "k", producer_seq: index + 1 }
      })
      return chat._request("POST", "/append", { body: { events } })
    }

    for (const [version, store] of Object.entries({ today: batch, "0.7.0": batchOf070 })) {
      test(`a batch of another length than that of ${version} is refused`, async () => {
        for (const stored of [1, 2, 3]) {
          const chat = await starcite.create()
          await store(chat, stored)
          for (const count of [1, 2, 3].filter(count => count !== stored)) {
            await assert.rejects(batch(chat, count), { status: 409 })
            await chat.run(run =>
              assert.rejects(batch(run, count), { code: "idempotency_conflict" }),
            )
          }
          assert((await batch(chat, stored)).every(({ deduped }) => deduped))
          assert.equal((await chat.events({ types: ["step"] })).events.length, stored)
        }
      })
    }

    test("a batch keeps its metadata, and an invalid one is refused as without a key", async () => {
      const chat = await starcite.create()
      const pair = metadata => steps(2).map(event => ({ ...event, metadata }))
      await assert.rejects(chat.appendBatch([], { key: "k" }), { code: "invalid_event" })
      for (const metadata of ["text", [1]]) {
        const events = [pair(metadata)[0], ...steps(1)]
        await assert.rejects(chat.appendBatch(events, { key: "k" }), { code: "invalid_metadata" })
      }
      await chat.appendBatch(pair({ by: "é" }), { key: "k" })
      const { events } = await chat.events()
      assert.deepEqual(
        events.map(({ metadata }) => [metadata.by, metadata.starcite_batch_size]),
        [
          ["é", 2],
          ["é", undefined],
        ],
      )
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
