// How `run.pipe` chooses between uploads and batches when `streamUploads` is absent.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { copyFile, writeFile } from "node:fs/promises"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import workerd from "workerd"
import { respond } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { answerUntil, recorder } from "./answers.js"
import { serveWithTokens } from "./issuer.js"
import { folder, freePort, network, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()

const create = ({ fetch }, options) => new Starcite(server.url, { fetch, ...options }).create()
const isStream = body => body instanceof ReadableStream

/** What a `fetch` or a proxy can do with a streamed body. */
const obstacles = {
  buffers: async (url, init) => fetch(url, { ...init, body: await new Response(init.body).text() }),
  stringifies: (url, init) => fetch(url, { ...init, body: String(init.body) }),
  throws: () => Promise.reject(new TypeError("Failed to fetch")),
  "requires a length": async () => new Response("Length Required", { status: 411 }),
}

test("300 tokens at 50 a second take at most 12 append requests, with the probe", async () => {
  // A stalled machine can delay or spoil the probe, so there are several attempts.
  for (let attempt = 1; ; attempt++) {
    const sent = recorder()
    await answerUntil(await create(sent), count => count === 300 || 12 < sent.appends.length)
    if (sent.appends.length <= 12) break
    assert(attempt < 20, sent.appends.join())
  }
})

describe("by default", { concurrency: true, timeout: 600_000 }, () => {
  test("a later client with another token streams from its first part, also in `respond`", async context => {
    const [{ server, sign }, sent] = [await serveWithTokens(context), recorder()]
    const connect = sub =>
      new Starcite(server.url, { fetch: sent.fetch, token: sign(3600, { sub }) })
    const chunks = [
      { type: "text-start", id: "t" },
      { type: "text-delta", id: "t", delta: "hi" },
      { type: "text-end", id: "t" },
    ]
    const message = { id: "q", role: "user", parts: [{ type: "text", text: "?" }] }
    async function* model() {
      sent.appends.length = 0
      for (const chunk of chunks) yield pause(5, chunk)
    }
    // A stall during Ann's upload looks like a buffer, so there are several attempts.
    for (let attempt = 1; sent.appends[0] !== "upload"; attempt++) {
      assert(attempt <= 5, sent.appends.join())
      await answerUntil(
        await connect("user:ann").create(),
        count => count && sent.appends.at(-1) === "upload",
      )
      const chat = await connect("user:bob").create()
      const body = JSON.stringify({ id: chat.id, messages: [message], trigger: "submit-message" })
      await respond(chat.client, new Request(server.url, { method: "POST", body }), () =>
        ReadableStream.from(model()),
      )
      assert.equal((await take(chat.follow({ types: ["run.ended"] }), 1))[0].payload.status, "done")
    }
  })

  test("an answer stays one message when its upload's connection breaks", async context => {
    const [net, sent] = [await network(context, server.port), recorder()]
    const chat = await new Starcite(net.url, { fetch: sent.fetch }).create()
    await answerUntil(chat, count => {
      if (sent.appends.at(-1) === "upload" && count % 5 === 0) net.cut()
      return sent.count("whole") && sent.appends.at(-1) === "batch"
    })
  })

  for (const [name, obstacle] of Object.entries(obstacles)) {
    test(`a transport that ${name} gets about ten batches a second, and its probes store nothing`, async () => {
      const sent = recorder((url, init) => (isStream(init.body) ? obstacle : fetch)(url, init))
      const [chat, start] = [await create(sent), performance.now()]
      await answerUntil(chat, () => 2 <= sent.count("probe"))
      assert.equal(sent.count("upload") + sent.count("whole"), 0)
      assert(sent.count("batch") <= 5 + (performance.now() - start) / 95)
      const { events } = await chat.events({ last: 1000, join: "text" })
      assert.deepEqual(
        events.map(({ type }) => type),
        ["run.started", "token", "run.ended"],
      )
    })

    test(`an answer returns to batches once its transport ${name}`, async () => {
      const sent = recorder((url, init) =>
        (isStream(init.body) && sent.count("upload") ? obstacle : fetch)(url, init),
      )
      await answerUntil(
        await create(sent),
        () => sent.count("upload") && sent.appends.slice(-2).join() === "batch,batch",
      )
    })
  }

  test("a proxy that cuts an upload for its size causes an error, and no doubled part", async () => {
    const sent = recorder(async (url, init, kind) => {
      if (kind === "upload") await fetch(url, init)
      const isRejected =
        kind && sent.count("upload") && (kind !== "batch" || init.body.includes('"events"'))
      return isRejected ? new Response("Too large", { status: 413 }) : fetch(url, init)
    })
    const chat = await create(sent)
    let uploaded = 0
    await assert.rejects(
      answerUntil(chat, () => sent.count("upload") && 3 < uploaded++),
      { status: 413, isUnknown: true },
    )
    const words = texts((await chat.events({ last: 1000, types: ["token"] })).events)
    assert.equal(new Set(words).size, words.length)
  })

  test("the first part leaves without a timer or a probe", async () => {
    const sent = recorder()
    async function* model() {
      yield "a"
      await new Promise(setImmediate)
      assert.deepEqual(sent.appends, ["batch"])
    }
    await (await create(sent)).run(run => run.pipe(model()))
  })

  test("a worker that has not heard of a stop returns to batches", async () => {
    const sent = recorder(async (url, init) =>
      url.includes("/tail") ? new Response("", { status: 403 }) : fetch(url, init),
    )
    const chat = await create(sent)
    let uploadsAtStop
    const isDone = async () => {
      if (sent.count("upload")) uploadsAtStop ??= await chat.stop().then(() => sent.count("upload"))
      return uploadsAtStop && sent.appends.slice(-3).join() === "batch,batch,batch"
    }
    // The stop's event divides the message.
    await answerUntil(chat, isDone, { isOneMessage: false })
    assert(sent.count("upload") <= uploadsAtStop + 2, sent.appends.join())
  })

  test("`streamUploads: false` sends only batches", async () => {
    const sent = recorder()
    await answerUntil(await create(sent), () => sent.count("upload"))
    sent.appends.length = 0
    await answerUntil(await create(sent, { streamUploads: false }), count => count === 10)
    assert.deepEqual(new Set(sent.appends), new Set(["batch"]))
  })

  test("a Cloudflare Worker streams, and so it does with `streamUploads`", async context => {
    const [dir, port] = [await folder(context), await freePort()]
    await copyFile(new URL("../starcite.js", import.meta.url), join(dir, "starcite.js"))
    await copyFile(new URL("worker.js", import.meta.url), join(dir, "worker.js"))
    await writeFile(
      join(dir, "config.capnp"),
      `using Workerd = import "/workerd/workerd.capnp";
      const config :Workerd.Config = (
        sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "app")],
        services = [
          (name = "starcite", external = (address = "127.0.0.1:${server.port}", http = ())),
          (name = "app", worker = (compatibilityDate = "2026-09-01", globalOutbound = "starcite", modules = [
            (name = "worker.js", esModule = embed "worker.js"), (name = "starcite.js", esModule = embed "starcite.js")]))]);`,
    )
    const worker = spawn(workerd.default, ["serve", join(dir, "config.capnp")], {
      stdio: ["ignore", "ignore", "inherit"],
    })
    context.after(() => worker.kill("SIGKILL"))
    while (!(await fetch(`http://127.0.0.1:${port}`).catch(() => pause(50)))) {
      assert.equal(worker.exitCode, null)
    }
    for (const options of [{ streamUploads: true }, {}]) {
      const response = await fetch(`http://127.0.0.1:${port}`, {
        method: "POST",
        body: JSON.stringify({ url: server.url, options }),
      })
      const { id, text, bodies } = await response.json()
      const { events } = await new Starcite(server.url)
        .session(id)
        .events({ last: 1000, types: ["token"], join: "text" })
      assert.deepEqual([texts(events), bodies], [[text], ["object"]])
    }
  })
})
