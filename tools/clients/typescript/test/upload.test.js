// `run.pipe` with `streamUploads`.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { respond } from "../src/ai/index.js"
import { createResumableStreamContext } from "../src/stores/resumable-stream.js"
import { Starcite } from "../starcite.js"
import { recorder } from "./answers.js"
import { serveWithTokens } from "./issuer.js"
import { cluster, network, numbers, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()

/** By default no upload reaches its time limit, which would hide a break that the client has not noticed. */
const connect = (url, options) =>
  new Starcite(url, { streamUploads: true, silenceMs: 600_000, ...options })
const words = count => numbers(count).map(n => `${n} `)
const producers = events => new Set(events.map(({ producer_id }) => producer_id)).size

async function stored(chat, types = ["token"]) {
  const events = []
  for (let page = { next_cursor: 0 }; page.next_cursor !== null; events.push(...page.events)) {
    page = await chat.events({ cursor: page.next_cursor, types, limit: 1000 })
  }
  return events
}

/** Waits until a reader has this many parts. */
const seen = (chat, count) => take(chat.follow({ types: ["token"] }), count)

/** Pipes words. After each, the model takes its step, and is silent until a reader has the word. */
async function pipeThrough(chat, count, steps = {}) {
  async function* model() {
    for (const n of numbers(count)) {
      yield `${n} `
      await steps[n]?.()
      await seen(chat, n + 1)
    }
  }
  assert.equal(await chat.run(run => run.pipe(model())), words(count).join(""))
  const events = await stored(chat)
  assert.deepEqual(texts(events), words(count))
  return events
}

describe("uploads", { concurrency: true, timeout: 600_000 }, () => {
  test("one request carries an answer, and an empty source sends none", async () => {
    const appends = []
    const chat = await connect(server.url, {
      fetch: (url, init) => (
        url.includes("/append") && appends.push(init.headers["content-type"]),
        fetch(url, init)
      ),
    }).create()
    assert.equal(await chat.run(run => run.pipe(["", null])), "")
    await pipeThrough(chat, 5)
    assert.deepEqual(appends, ["application/x-ndjson"])
  })

  test("events and text equal those of batches", async context => {
    const { server, sign } = await serveWithTokens(context)
    const write = async streamUploads => {
      const chat = await connect(server.url, { streamUploads, token: sign(3600) }).create()
      const text = await chat.run(async run => {
        async function* model() {
          yield* [
            "a\n\u2028",
            { type: "delta", text: "😀", n: [1.5] },
            Uint8Array.of(0xe2),
            Uint8Array.of(0x82, 0xac),
          ]
          await run.append("note", { text: "during" })
          yield* ["b", "x".repeat(1_500_000), "c"]
          run.append("note", { text: "not awaited" })
          yield "d"
        }
        run.append("note", { text: "before" })
        const text = await run.pipe(model(), { type: "part" })
        await run.append("note", { text: "after" })
        return text
      })
      const varying = { producer_id: 0, producer_seq: 0, inserted_at: 0 }
      const events = await stored(chat, ["part", "note"])
      return {
        text,
        events: events.map(event => ({
          ...event,
          ...varying,
          metadata: Object.keys(event.metadata),
        })),
      }
    }
    assert.deepEqual(await write(true), await write(false))
  })

  test("a killed server loses and doubles nothing", async context => {
    const server = await serve(context)
    await server.ready()
    const restart = async () => (await server.kill(), server.start())
    await pipeThrough(await connect(server.url).create(), 4, { 1: restart })
  })

  test("a killed leader loses and doubles nothing", async context => {
    const { nodes, leader } = await cluster(context)
    const first = await leader()
    await pipeThrough(await connect(nodes.find(node => node !== first).url).create(), 4, {
      1: () => first.kill(),
    })
  })

  test("a broken connection loses and doubles nothing", async context => {
    const net = await network(context, server.port)
    await pipeThrough(await connect(net.url).create(), 5, {
      1: net.cut,
      3: () => (net.cut(), (net.lost = 2)),
    })
  })

  test("a server that stays unavailable is an error", async context => {
    const net = await network(context, server.port)
    const chat = await connect(net.url, { retryMs: 0 }).create()
    const run = await chat.begin()
    net.lost = Infinity
    await assert.rejects(run.pipe(["a"]), { code: "no_answer", isUnknown: true })
    await run.end().catch(() => {})
  })

  test("an expired token is renewed", async context => {
    const { server, sign } = await serveWithTokens(context)
    const chat = await connect(server.url, { token: sign(3600) }).create()
    let [asked, uploads] = [0, 0]
    // Only the first upload gets a token that expires, so that a pause cannot fail another request.
    const fetchWithShortToken = (url, init) => {
      if (!url.includes("/append") || uploads++ !== 0) return fetch(url, init)
      return fetch(url, {
        ...init,
        headers: { ...init.headers, authorization: `Bearer ${sign(2)}` },
      })
    }
    const writer = connect(server.url, {
      token: () => (asked++, sign(3600)),
      fetch: fetchWithShortToken,
    })
    const renewed = async () => {
      while (asked < 2) await pause(20)
    }
    await pipeThrough(writer.session(chat.id), 2, { 0: renewed })
  })

  test("a stop keeps every part that the pipe has taken", async () => {
    const chat = await connect(server.url).create()
    const run = await chat.begin()
    async function* model() {
      yield "first "
      await seen(chat, 1)
      chat.stop()
      for (let n = 0; ; n++) yield `${n} `.repeat(50)
    }
    const text = await run.pipe(model())
    assert(run.isStopped)
    await run.end()
    assert.equal(texts(await stored(chat)).join(""), text)
  })

  test("the server's stop in the middle of an upload loses no part", async () => {
    const blind = (url, init) =>
      /\/(tail|renew)/.test(url)
        ? Promise.resolve(new Response("", { status: 403 }))
        : fetch(url, init)
    const chat = await connect(server.url, { fetch: blind }).create()
    const parts = words(500).map(word => word.repeat(100))
    await chat.run(async run => (await chat.stop(), run.pipe(parts)))
    assert.deepEqual(texts(await stored(chat)), parts)
  })

  test("a lost run, a refused part and a failing source are errors", async () => {
    const chat = await connect(server.url).create()
    const [run, failure] = [await chat.begin(), new Error("no money left")]
    async function* model(step) {
      yield "a"
      yield await step()
      for (;;) yield await pause(10, "")
    }
    await assert.rejects(run.pipe(model(() => Promise.reject(failure))), failure)
    await assert.rejects(run.pipe(["b", 7, "c"]), { code: "invalid_event", status: 400 })
    let next
    const takeOver = async () => void (await seen(chat, 3), (next = chat.begin({ takeover: true })))
    await assert.rejects(run.pipe(model(takeOver)), { code: "run_ended" })
    await assert.rejects(run.pipe(["c"]), { code: "run_ended" })
    await assert.rejects(run.end(), { code: "run_ended" })
    await (await next).end()
    assert.deepEqual(texts(await stored(chat)), ["a", "b", "a"])
  })

  test("a fast model waits for the server", async () => {
    const chat = await connect(server.url).create()
    async function* model() {
      yield* words(2500)
      assert(2000 < (await chat.get()).last_seq)
    }
    await chat.run(run => run.pipe(model()))
    assert.deepEqual(texts(await stored(chat)), words(2500))
  })

  test("uploads are bounded in size and time, and keep one producer", async () => {
    const { fetch, appends } = recorder()
    const [large, parts] = [
      await connect(server.url, { fetch }).create(),
      words(5).map(word => word.repeat(60_000)),
    ]
    await large.run(run => run.pipe(parts))
    assert.deepEqual(
      [texts(await stored(large)), producers(await stored(large)), appends.length],
      [parts, 1, 3],
    )
    const chat = await connect(server.url).create()
    const silence = async () => (await seen(chat, 1), pause(1500))
    const events = await pipeThrough(
      connect(server.url, { fetch, silenceMs: 3000 }).session(chat.id),
      2,
      { 0: silence },
    )
    assert.equal(producers(events), 1)
    assert(5 <= appends.length)
  })

  test("uploads reuse their connections", async context => {
    const net = await network(context, server.port)
    const chat = await connect(net.url).create()
    await chat.run(async run => {
      for (const word of words(20)) await run.pipe([word, pause(20, word)])
    })
    assert(net.connections < 15, `${net.connections} connections`)
  })

  test("the modules that pipe work with it", async () => {
    const starcite = connect(server.url)
    const streams = createResumableStreamContext(starcite)
    const own = await streams.createNewResumableStream("s", () => ReadableStream.from(["a", "b"]))
    assert.deepEqual(await take(own), ["a", "b"])

    const chat = await starcite.create()
    const chunks = [
      { type: "text-start", id: "t" },
      { type: "text-delta", id: "t", delta: "hi" },
      { type: "text-end", id: "t" },
    ]
    const message = { id: "q", role: "user", parts: [{ type: "text", text: "?" }] }
    const body = JSON.stringify({ id: chat.id, messages: [message], trigger: "submit-message" })
    const response = await respond(
      starcite,
      new Request(server.url, { method: "POST", body }),
      () => ReadableStream.from(chunks),
    )
    await response.text()
    const [{ payload }] = await take(chat.follow({ types: ["run.ended"] }), 1)
    assert.equal(payload.status, "done")
    assert.equal((await chat.events({ last: 2 })).events[0].payload.message.parts[0].text, "hi")
  })
})
