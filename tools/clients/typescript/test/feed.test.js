import assert from "node:assert/strict"
import { test } from "node:test"
import { Starcite } from "../starcite.js"
import { network, numbers, serve, take } from "./server.js"

const brief = change =>
  `${change.kind} ${change.session_id} ${change.event?.seq ?? change.session?.title ?? ""}`.trim()

const RELEASE_MS = 2000

/** A worker gives up its release after two seconds, which a busy machine can exceed. */
function awaitReleases(context) {
  const { setTimeout } = globalThis
  let releases = 0
  context.mock.method(globalThis, "setTimeout", (callback, ms, ...rest) => {
    if (ms === RELEASE_MS) releases++
    return setTimeout(callback, ms === RELEASE_MS ? 60_000 : ms, ...rest)
  })
  context.after(() => assert(0 < releases, "no release has used the prolonged timer"))
}

async function start(context, count) {
  const server = await serve(context)
  await server.ready()
  const starcite = new Starcite(server.url)
  const chat = await starcite.create({ id: "a/b c", title: "First" })
  await chat.appendBatch(numbers(count).map(n => ({ type: "message", payload: { n } })))
  return { server, starcite, chat }
}

test("a worker that leaves the loop gets its last change again, and no earlier one", async context => {
  const { starcite, chat } = await start(context, 3)
  awaitReleases(context)
  // Without a release, the second loop would wait for ten minutes.
  const options = { types: ["message"], leaseSeconds: 600 }
  const first = await take(starcite.feed("my feed", options), 3)
  assert.deepEqual(first.map(brief), ["session a/b c First", "event a/b c 1", "event a/b c 2"])
  assert.equal(first[1].session.title, "First")
  const seen = []
  for await (const change of starcite.feed("my feed", options)) {
    if (seen.push(change) === 2) await chat.delete()
    if (change.kind === "deleted") break
  }
  assert.deepEqual(seen.map(brief), ["event a/b c 2", "event a/b c 3", "deleted a/b c"])
  assert.equal(seen[0].key, first[2].key)
  assert.deepEqual(
    [first[2], ...seen].map(change => change.deliveries),
    [1, 2, 2, 1],
  )
})

test("a worker that blocks the event loop acknowledges before its next change", async context => {
  const { server } = await start(context, 3)
  const acknowledged = []
  const recording = (url, init) => (
    acknowledged.push(JSON.parse(init.body).through),
    fetch(url, init)
  )
  const feed = new Starcite(server.url, { fetch: recording }).feed("f", { leaseSeconds: 600 })
  const { value } = await feed.next()
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
  await feed.next()
  assert.ok(acknowledged.includes(value.cursor))
  await feed.return()
})

test("workers that lose the batch during each change get through it", async context => {
  const { starcite } = await start(context, 2)
  awaitReleases(context)
  // With the same name, each claim ends the other worker's lease.
  const workers = numbers(2).map(() => starcite.feed("f", { leaseSeconds: 600, worker: "same" }))
  for (let turn = 0; (await workers[turn % 2].next()).value.event?.seq !== 2; turn++) {
    assert.ok(turn < 6)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 550)
  }
  await Promise.all(workers.map(worker => worker.return()))
})

test("a feed waits out lost responses and a server that is down for longer than retryMs", async context => {
  const { server, chat } = await start(context, 1)
  const net = await network(context, server.port)
  let failures = 0
  const counting = (...request) =>
    fetch(...request).catch(error => (failures++, Promise.reject(error)))
  const feed = new Starcite(net.url, { retryMs: 1, fetch: counting }).feed("f", {
    leaseSeconds: 600,
  })
  context.after(() => feed.return())
  const next = async seq => {
    while ((await feed.next()).value.event?.seq !== seq);
  }
  await next(1)
  net.lost = 3
  await Promise.all([next(2), chat.append("message")])
  await server.kill()
  const [third, before] = [next(3), failures]
  while (failures < before + 3) await new Promise(resolve => setTimeout(resolve, 20))
  await server.start()
  await Promise.all([third, chat.append("message")])
})

test("a worker that has lost its batch yields no more of it", async context => {
  const { server, starcite, chat } = await start(context, 3)
  awaitReleases(context)
  let isFenced
  const fenced = new Promise(resolve => (isFenced = resolve))
  const watching = async (...request) => {
    const response = await fetch(...request)
    if (response.status !== 409) return response
    // The client must have the whole response before the timer starts.
    await response.clone().arrayBuffer()
    setTimeout(isFenced, 100)
    return response
  }
  // No lease expires. The second worker takes the batch because it has the same name.
  const options = { leaseSeconds: 600, worker: "same" }
  const slow = new Starcite(server.url, { fetch: watching }).feed("f", options)
  await slow.next()
  await take(starcite.feed("f", options), 4)
  await fenced
  assert.equal(brief((await slow.next()).value), "event a/b c 3")
  await Promise.all([slow.return(), chat.delete()])
})

test("a feed reports wrong settings, its deletion and an abort", async context => {
  const { starcite } = await start(context, 1)
  await assert.rejects(starcite.feed("f", { typez: ["a"] }).next(), {
    code: "invalid_request",
    message: /`typez`/,
  })
  const stop = new AbortController()
  const feed = starcite.feed("f", { start: "now", pattern: "new/*", signal: stop.signal })
  const waiting = assert.rejects(feed.next(), { message: "enough" })
  stop.abort(new Error("enough"))
  await waiting

  const deleted = starcite.feed("g")
  await deleted.next()
  await assert.rejects(starcite.feed("g", { types: ["a"] }).next(), {
    code: "subscription_already_exists",
    status: 409,
  })
  await starcite.deleteFeed("g")
  await assert.rejects(take(deleted), { code: "subscription_not_found" })
  assert.deepEqual((await take(starcite.feed("g", { types: ["a"] }), 1)).map(brief), [
    "session a/b c First",
  ])
})
