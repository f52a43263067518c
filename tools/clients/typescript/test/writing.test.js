// Batches and forks, also where a gateway times out.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Starcite } from "../starcite.js"
import { serve, take } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

const TIMEOUT = [504, '{"message": "Endpoint request timed out"}']
const batch = (...types) => types.map(type => ({ type }))
const seqs = receipts => receipts.map(({ seq }) => seq)

/** A client whose gateway replaces the server's response to the first attempt of each POST. */
function gateway([status, body], options) {
  const bodies = new Set()
  const timingOut = async (url, init) => {
    const response = await fetch(url, init)
    if (init.method !== "POST" || bodies.has(init.body)) return response
    bodies.add(init.body)
    return new Response(body, { status })
  }
  return { bodies, client: new Starcite(server.url, { fetch: timingOut, ...options }) }
}

test("a batch is stored whole or not at all", async () => {
  const chat = await starcite.create()
  for (const events of [
    batch("a", "", "b"),
    [],
    batch(..."a".repeat(1001)),
    [{ type: "a", key: "k" }],
  ]) {
    await assert.rejects(chat.appendBatch(events), { code: /invalid_event|payload_too_large/ })
  }
  await assert.rejects(chat.appendBatch(batch("a", "b"), { expectedSeq: 1 }), {
    code: "expected_seq_conflict",
  })
  const calls = [
    chat.append("a"),
    chat.appendBatch(batch("b", "c")),
    chat.append("d"),
    chat.appendBatch(batch("e")),
  ]
  assert.deepEqual(seqs((await Promise.all(calls)).flat()), [1, 2, 3, 4, 5])
  for (const handle of [chat, starcite.session(chat.id)]) {
    assert.deepEqual(seqs(await handle.appendBatch(batch("f", "g"), { key: "k" })), [6, 7])
  }
  await chat.run(run =>
    run.appendBatch([{ type: "h", payload: { n: 1 } }, { type: "i" }], { close: true }),
  )
  assert.deepEqual(await take(chat.answer({ since: 0 })), [{ n: 1 }, {}])
  assert.equal((await chat.get()).closed, true)
})

test("an error of a gateway is an unknown outcome", async () => {
  const timeouts = [
    TIMEOUT,
    [504, '{"error": "gateway_timeout", "message": "late"}'],
    [503, '{"error": "upstream_unavailable", "message": "reset"}'],
    [500, '{"error": "Internal Server Error", "message": "reset"}'],
    [502, '{"error": {"code": 502}, "message": "reset"}'],
    [408, "{cut"],
    [499, "Client Closed Request"],
    [499, '{"error": "client_closed_request", "message": "reset"}'],
  ]
  await Promise.all(
    timeouts.map(async timeout => {
      const chat = await gateway(timeout).client.create()
      assert.equal((await chat.append("a", {}, { expectedSeq: 0 })).seq, 1)
      assert.deepEqual(seqs(await chat.appendBatch(batch("b", "c"), { expectedSeq: 1 })), [2, 3])
      await assert.rejects(chat.append("d", {}, { expectedSeq: 0 }), {
        code: "expected_seq_conflict",
        isUnknown: false,
      })
      await assert.rejects(gateway(timeout, { retryMs: 0 }).client.create(), {
        name: "StarciteError",
        isUnknown: true,
      })
    }),
  )
  await assert.rejects(gateway([200, "<html>"]).client.create(), {
    code: "no_answer",
    isUnknown: true,
  })
})

test("a fork shares where it can, and is created once", async () => {
  const chat = await starcite.create()
  await chat.appendBatch(batch("a", "b"))
  const { bodies, client } = gateway(TIMEOUT)
  const fork = await client.session(chat.id).fork({ seq: 1 })
  // The server copies under the client's id, and shares under one that it chooses.
  assert.notEqual(fork.id, JSON.parse([...bodies][0]).id)
  assert.deepEqual(
    (await take(starcite.list({ forkedFrom: chat.id }))).map(({ id }) => id),
    [fork.id],
  )
  assert.deepEqual(
    (await fork.events()).events.map(({ type }) => type),
    ["a"],
  )
  const id = `${chat.id}_named`
  assert.equal((await (await client.session(chat.id).fork({ id })).get()).id, id)
})

test("a chunk that reports a failure fails its run", async () => {
  for (const failure of [
    { type: "response.failed", response: { error: { message: "Overloaded" } } },
    { type: "error", message: "Overloaded" },
    { type: "error", error: { message: "Overloaded" } },
    { type: "error", errorText: "Overloaded" },
  ]) {
    const chat = await starcite.create()
    await assert.rejects(
      chat.run(run => run.pipe(["Do not ", failure, "later"])),
      { code: "model_failed", message: /Overloaded/ },
    )
    const [, ...payloads] = (await chat.events()).events.map(({ payload }) => payload)
    assert.deepEqual(payloads.slice(0, -1), [{ text: "Do not " }, failure])
    assert.equal(payloads[2].status, "failed")
  }
})
