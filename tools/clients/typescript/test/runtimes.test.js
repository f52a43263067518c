// The client inside Vue's proxies, and with React Native's globals.
import assert from "node:assert/strict"
import { fork } from "node:child_process"
import { once } from "node:events"
import { after, before, describe, test } from "node:test"
import { fileURLToPath } from "node:url"
import reactNative from "abort-controller/dist/abort-controller.js"
import { reactive, ref } from "vue"
import { StarciteChatTransport } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { openPage, shows } from "./ai/pages.js"
import { queuedTexts } from "./ai/scripted.js"
import { serveWithTokens } from "./issuer.js"
import { take, texts } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const token = sign(3600)

test("a client, a session, a run and a transport work in Vue's `ref` and `reactive`", async () => {
  const client = ref(new Starcite(server.url, { token }))
  const store = reactive({ chat: await client.value.create() })
  store.run = await store.chat.begin()
  store.transport = new StarciteChatTransport(client.value, store.chat.id)
  await store.run.pipe(["a"])
  await store.run.end()

  assert.deepEqual(texts((await store.chat.events({ types: ["token"] })).events), ["a"])
  assert.equal(store.transport.unqueue("none"), false)
  client.value.close()
  await assert.rejects(store.chat.get(), { code: "client_closed" })
})

describe("with React Native's signals, and without DOMException and document", () => {
  const NODE = { AbortController, AbortSignal, DOMException }
  const NATIVE = {
    AbortController: reactNative.AbortController,
    AbortSignal: reactNative.AbortSignal,
    DOMException: undefined,
  }
  let app, appUrl

  /** Like Expo's, this `fetch` streams, and takes React Native's signals. */
  function streamingFetch(url, { signal, ...init }) {
    const controller = new NODE.AbortController()
    signal?.addEventListener("abort", () => {
      // Node's own `fetch` needs the class.
      globalThis.DOMException = NODE.DOMException
      controller.abort(new Error("Aborted"))
      globalThis.DOMException = undefined
    })
    return fetch(url, { ...init, signal: controller.signal })
  }
  const connect = options => new Starcite(server.url, { token, fetch: streamingFetch, ...options })

  before(async () => {
    // The route needs Node's own signals.
    const env = { ...process.env, STARCITE_URL: server.url, STARCITE_TOKEN: token }
    app = fork(fileURLToPath(new URL("ai/app.js", import.meta.url)), { env, execArgv: [] })
    appUrl = `http://127.0.0.1:${await once(app, "message").then(([port]) => port)}`
    Object.assign(globalThis, NATIVE)
    assert(!("reason" in new AbortController().signal) && !globalThis.document)
  })
  after(() => {
    Object.assign(globalThis, NODE)
    app.kill()
  })

  test("the client writes, reads, lists and follows", async () => {
    const starcite = connect({ token: async () => token })
    const chat = await starcite.create()
    await chat.append("message", { text: "a" })
    await chat.run(run => run.pipe(["b"]))

    const types = ["message", "token"]
    assert.deepEqual(texts((await chat.events({ last: 5, types })).events), ["a", "b"])
    assert.deepEqual(texts(await take(chat.follow({ last: 5, types }), 2)), ["a", "b"])
    assert.equal((await take(starcite.list({ order: "recent" }), 1))[0].id, chat.id)
    assert.deepEqual(await take(starcite.changes(), 1), [{ kind: "open" }])
  })

  test("an abort, a stop and a close each fail with their own error", async () => {
    const starcite = connect()
    const chat = await starcite.create()
    const controller = new AbortController()
    const aborted = chat.follow({ signal: controller.signal }).next()
    controller.abort()
    await assert.rejects(aborted, { name: "AbortError" })

    const run = await chat.begin()
    await chat.stop()
    await eventually(() => run.signal.reason?.name, "AbortError")
    await run.end()

    const closed = chat.follow({ types: ["none"] }).next()
    starcite.close()
    await assert.rejects(closed, { code: "client_closed" })
    await assert.rejects(chat.get(), { code: "client_closed" })
  })

  test("the transport sends, queues, stops and signs out", async context => {
    const starcite = connect()
    // React Native's own `fetch` has no `body`.
    async function post(_, init) {
      const response = await streamingFetch(`${appUrl}/api/chat`, init)
      return { ok: response.ok, status: response.status, text: () => response.text() }
    }
    const settings = { queue: true, headers: { "x-user": "ann" } }
    const page = await openPage(context, starcite, "native", post, { settings })
    for (const text of ["Count", "Hello"]) void page.ask(text)
    await shows(page, "streaming", "Count", "1 2 ")
    assert.deepEqual(queuedTexts(page), ["Hello"])
    await page.stop()
    await shows(page, "ready", "Count", "1 2 ", "Hello", "Answer 2")
    await page.storedChat.loadOlder()

    starcite.close()
    await page.ask("More")
    assert.equal(page.error.code, "client_closed")
  })
})
