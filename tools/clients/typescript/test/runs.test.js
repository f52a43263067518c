import assert from "node:assert/strict"
import { after, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Starcite, isRunEvent } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { numbers, opened, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

const ended = async chat => (await chat.events({ last: 1, types: ["run.ended"] })).events[0].payload

/** A model that writes words until it is told to stop, or for good. */
async function* model(words, signal) {
  for (const n of numbers(words)) {
    await pause(5, undefined, { signal })
    yield `${n} `
  }
}

test("a run that writes an answer", async () => {
  const chat = await starcite.create()
  const whole = await chat.run(
    async run => {
      const text = await run.pipe(model(20))
      await run.append("message", { text })
      return text
    },
    { worker: "agent-1" },
  )
  assert.equal(
    whole,
    numbers(20)
      .map(n => `${n} `)
      .join(""),
  )
  const { events } = await chat.events({ types: ["token", "message"], join: "text" })
  assert.deepEqual(texts(events), [whole, whole])
  const { status, worker } = await ended(chat)
  assert.deepEqual([status, worker], ["done", "agent-1"])
})

test("what a model's stream may be", async () => {
  const chat = await starcite.create()
  await chat.run(async run => {
    await run.pipe(ReadableStream.from(["a", { type: "text-delta", delta: "b" }]), {
      type: "chunk",
    })
    assert.equal(await run.pipe(["c", { text: "d" }]), "cd")
    await assert.rejects(run.pipe([{ text: "e" }, 7, { text: "f" }]), { code: "invalid_event" })
  })
  const { events } = await chat.events({ types: ["chunk", "token"] })
  const payloads = [
    { text: "a" },
    { type: "text-delta", delta: "b" },
    { text: "c" },
    { text: "d" },
    { text: "e" },
  ]
  assert.deepEqual(
    events.map(({ payload }) => payload),
    payloads,
  )
})

test("a run that closes its session", async () => {
  const chat = await starcite.create()
  const { seq } = await chat.run(run => run.append("message", { text: "bye" }, { close: true }))
  const { closed, last_seq } = await chat.get()
  assert.deepEqual([closed, last_seq], [true, seq + 1])
  assert.equal((await ended(chat)).status, "done")
})

test("a run fails with its worker, and with its model", async () => {
  const chat = await starcite.create()
  const failure = new Error("no money left")
  await assert.rejects(
    chat.run(() => {
      throw failure
    }),
    failure,
  )
  assert.equal((await ended(chat)).status, "failed")
  const broken = async function* () {
    yield "half"
    throw failure
  }
  await assert.rejects(
    chat.run(run => run.pipe(broken())),
    failure,
  )
  assert.equal((await ended(chat)).status, "failed")
  assert.deepEqual(texts((await chat.events({ types: ["token"] })).events), ["half"])
})

test("a reader stops a run at once", async () => {
  const chat = await starcite.create()
  const running = chat.run(
    async run => {
      const text = await run.pipe(model(100_000, run.signal))
      assert(run.isStopped)
      await run.append("message", { text })
      return "kept"
    },
    // No renewal is due before the model's end, so only the tail can report the stop.
    { ttlSeconds: 3600 },
  )
  await take(chat.follow({ types: ["token"] }), 3)
  assert.equal(await chat.stop(), true)
  assert.equal(await running, "kept")
  assert.equal((await ended(chat)).status, "stopped")
  assert.equal(await chat.stop(), false)
})

test("a model that hangs, or that ends with an error when it is stopped", async () => {
  const chat = await starcite.create()
  const stopped = async work => {
    const running = chat.run(work)
    while (!(await chat.get()).run) await pause(10)
    await chat.stop()
    assert.equal(await running, undefined)
    assert.equal((await ended(chat)).status, "stopped")
  }
  await stopped(async run => void (await run.pipe(new ReadableStream())))
  await stopped(run => pause(60_000, undefined, { signal: run.signal }))
})

test("one worker at a time", async () => {
  const chat = await starcite.create()
  const run = await chat.begin({ worker: "a" })
  await assert.rejects(
    chat.begin(),
    error => error.code === "run_active" && error.details.active.worker === "a",
  )
  const refused = assert.rejects(run.pipe(new ReadableStream()), { code: "run_ended" })
  const other = await chat.begin({ takeover: true })
  await refused
  assert(run.signal.aborted && !run.isStopped)
  await assert.rejects(run.append("token"), { code: "run_ended" })
  await assert.rejects(run.end(), { code: "run_ended" })
  await other.end({ reason: "enough" })
  assert.equal((await ended(chat)).reason, "enough")
})

test("a run is renewed while its worker thinks", async context => {
  const chat = await starcite.create()
  const expiry = async () => Date.parse((await chat.get()).run.expires_at)
  // A TTL that is short enough to wait for could pass while a busy machine holds up the test.
  context.mock.timers.enable({ apis: ["setInterval"] })
  await chat.run(
    async run => {
      for (let count = 0; count < 4; count++) {
        const before = await expiry()
        await pause(10)
        context.mock.timers.tick(200_000)
        await eventually(async () => before < (await expiry()))
      }
      await run.append("message")
    },
    { ttlSeconds: 600 },
  )
  assert.equal((await ended(chat)).status, "done")
})

test("a run that is disposed of without an end has failed", async () => {
  const chat = await starcite.create()
  const run = await chat.begin()
  await run[Symbol.asyncDispose]()
  assert.equal((await ended(chat)).status, "failed")
  const other = await chat.begin()
  await other.end()
  await other[Symbol.asyncDispose]()
  assert.equal((await ended(chat)).status, "done")
})

test("answers are followed from their beginning to their end", async () => {
  const chat = await starcite.create()
  assert.deepEqual(await take(chat.answer()), [])
  await chat.append("message", { text: "question" })
  const run = await chat.begin()
  await run.append("token", { text: "a" })
  const now = await opened(chat.answer())
  await chat.append("message", { text: "not of the run" })
  await run.append("token", { text: "b" })
  await run.end()
  assert.deepEqual(await now.all, [{ text: "a" }, { text: "b" }])
  // It has ended since.
  assert.deepEqual(await take(chat.answer()), [])
  assert.deepEqual(await take(chat.answer({ since: 1, join: "text" })), [
    { text: "a" },
    { text: "b" },
  ])
  assert.deepEqual(await take(chat.answer({ since: (await chat.get()).last_seq })), [])

  const next = await chat.begin()
  const both = take(chat.answer({ since: 1, types: ["token"] }))
  await next.append("token", { text: "c" })
  await next.end()
  assert.deepEqual(await both, [{ text: "a" }, { text: "b" }, { text: "c" }])
})

test("a pipe takes bytes and skips empty parts", async () => {
  const chat = await starcite.create()
  const bytes = Array.from(Buffer.from("\ufeffa€😀"), byte => Uint8Array.of(byte))
  await chat.run(async run => {
    assert.equal(
      await run.pipe([null, new Uint8Array(), ...bytes, "", Uint8Array.of(98).buffer, undefined]),
      "a€😀b",
    )
    assert.equal(await run.pipe(new Response("c").body), "c")
    await assert.rejects(run.pipe([Uint8Array.of(0xff)]), {
      code: "invalid_event",
      message: /not UTF-8 .* byte 1$/,
    })
    await assert.rejects(run.pipe([Uint8Array.of(0xe2, 0x82)]), {
      message: /ends within a UTF-8 character/,
    })
  })
  assert.deepEqual(texts((await chat.events({ types: ["token"] })).events), [..."a€😀bc"])
})

test("only the server ends a run", async context => {
  const chat = await starcite.create()
  const run = await chat.begin()
  context.after(() => run[Symbol.asyncDispose]())
  await run.append("token", { text: "before" })
  const answer = chat.answer()
  assert.deepEqual((await answer.next()).value, { text: "before" })
  await chat.append(
    "run.ended",
    { run: run.id, status: "done", first_seq: 3 },
    { metadata: { starcite_run: run.id } },
  )
  await run.append("run.started", { text: "own" })
  await run.append("token", { text: "after" })
  assert(!run.signal.aborted)
  await run.end()
  assert.deepEqual(await take(answer), [{ text: "own" }, { text: "after" }])
  assert.deepEqual(
    await take(chat.answer({ since: 4 })),
    ["before", "own", "after"].map(text => ({ text })),
  )
  assert.deepEqual(
    (await chat.events()).events.filter(isRunEvent).map(({ seq }) => seq),
    [1, 6],
  )
})

test("a run that a fork cuts has ended", async () => {
  const chat = await starcite.create()
  await chat.append("message", { text: "question" })
  await chat.run(run => run.pipe(["a", "b", "c"]))
  const fork = await chat.fork({ seq: 4 })
  const answer = async since =>
    (await take(fork.answer({ since }))).map(({ text }) => text).join("")
  assert.deepEqual(await Promise.all([undefined, 0, 1, 3, 4].map(answer)), [
    "",
    "ab",
    "ab",
    "ab",
    "",
  ])
  assert.equal(await fork.stop(), false)
  await fork.run(run => run.pipe(["d"]))
  assert.deepEqual(await Promise.all([3, 4].map(answer)), ["abd", "d"])
  assert.deepEqual(await take((await fork.fork()).answer({ since: 4 })), [{ text: "d" }])
})

test("a timeout frees the session, at the start of a run, within it and at its end", async () => {
  const chat = await starcite.create()
  const timeout = new AbortController()
  const { signal } = timeout
  const slow = new Starcite(server.url, {
    fetch: (...request) => fetch(...request).finally(() => timeout.abort()),
  })
  const [ends, options] = [chat.follow({ types: ["run.ended"] }), { ttlSeconds: 60 }]
  for (const cancelled of [
    () => slow.session(chat.id).run(assert.fail, { ...options, signal }),
    () => chat.run(run => run.pipe(model(1, signal)), options),
    async () => (await chat.begin(options)).end({ status: "failed", signal }),
  ]) {
    await assert.rejects(cancelled, { name: "AbortError" })
    assert.equal((await ends.next()).value.payload.status, "failed")
  }
  await ends.return()
})
