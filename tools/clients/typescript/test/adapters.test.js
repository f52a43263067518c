import assert from "node:assert/strict"
import { after, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client"
import { McpServer, WebStandardStreamableHTTPServerTransport } from "@modelcontextprotocol/server"
import { createResumableStreamContext as createAssistantContext } from "assistant-stream/resumable"
import { createResumableStreamStore } from "../src/stores/assistant-ui.js"
import { createEventStore } from "../src/stores/mcp.js"
import { createResumableStreamContext } from "../src/stores/resumable-stream.js"
import { Starcite } from "../starcite.js"
import { numbers, opened, serve, take } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

/** A model's answer, which is written to its end only once `finish` is called. */
function slow(parts, encode = part => part) {
  let finish
  const finished = new Promise(resolve => (finish = resolve))
  const stream = new ReadableStream({
    async start(controller) {
      controller.enqueue(encode(parts[0]))
      await finished
      for (const part of parts.slice(1)) controller.enqueue(encode(part))
      controller.close()
    },
  })
  return { stream, finish }
}

test("resumable-stream", async () => {
  const kept = []
  const context = createResumableStreamContext(starcite, {
    waitUntil: promise => kept.push(promise),
  })
  assert.equal(await context.hasExistingStream("s"), null)
  assert.equal(await context.resumeExistingStream("s"), undefined)

  const { stream, finish } = slow(["Blue ", "light ", "scatters."])
  const first = await context.resumableStream("s", () => stream)
  const reader = first.getReader()
  assert.equal((await reader.read()).value, "Blue ")
  // The page is reloaded: the answer goes on without it.
  await reader.cancel()
  assert.equal(await context.hasExistingStream("s"), true)
  const again = take(await context.resumableStream("s", () => assert.fail("it is there")))
  const rest = take(await context.resumeExistingStream("s", 7))
  finish()
  assert.equal((await again).join(""), "Blue light scatters.")
  assert.equal((await rest).join(""), "ght scatters.")
  await Promise.all(kept)
  assert.equal(await context.hasExistingStream("s"), "DONE")
  assert.equal(await context.resumableStream("s", () => assert.fail("it is over")), null)
})

test("assistant-stream", async () => {
  const store = createResumableStreamStore(starcite)
  const errors = []
  const context = createAssistantContext({ store, onError: (_, error) => errors.push(error) })
  const bytes = part => Uint8Array.from(part)
  const parts = [[1, 2, 255], [0, 128], [7]]
  assert.equal(await context.resume("s"), null)

  const { stream, finish } = slow(parts, bytes)
  const first = take(await context.run("s", () => stream))
  const other = take(await context.run("s", () => assert.fail("it has a producer")))
  assert.equal(await context.status("s"), "streaming")
  finish()
  for (const read of [first, other]) assert.deepEqual(await read, parts.map(bytes))
  assert.equal(await context.status("s"), "done")
  assert.deepEqual(await take(await context.resume("s")), parts.map(bytes))
  assert.equal(await store.acquire("s"), "consumer")

  const failing = await context.run(
    "broken",
    () =>
      new ReadableStream({
        pull: () => {
          throw new Error("no money left")
        },
      }),
  )
  await assert.rejects(take(failing), /no money left/)
  assert.equal(await context.status("broken"), "error")
  assert.equal(errors.length, 1)

  // A producer that was overtaken.
  const { lease } = await store.acquireLease("taken")
  const reading = opened(store.read("taken", "", new AbortController().signal))
  await store.append("taken", bytes([1]), lease)
  const read = (await reading).all
  await store.delete("taken")
  assert.equal((await read).length, 1)
  assert.equal((await store.acquireLease("taken")).role, "producer")
  await assert.rejects(store.append("taken", bytes([2]), lease), {
    name: "ResumableStreamError",
    code: "missing",
  })
  assert.equal(await store.finalize("taken", "done", undefined, lease), false)
  await store.append("taken", bytes([3]))
  assert.equal(await store.finalize("taken", "done"), true)
  assert.equal(await store.finalize("taken", "done"), false)
  await store.delete("never")
})

test("the Model Context Protocol", async () => {
  // Two sessions, each with a transport and a store of its own.
  const transports = new Map()
  let cut = () => {}
  const handle = async (url, init) => {
    const request = new Request(url, init)
    const id = request.headers.get("mcp-session-id")
    let transport = transports.get(id)
    if (!transport) {
      const sessionId = crypto.randomUUID()
      const eventStore = createEventStore(starcite, sessionId)
      transport = new WebStandardStreamableHTTPServerTransport({
        sessionIdGenerator: () => sessionId,
        eventStore,
        retryInterval: 10,
      })
      transports.set(sessionId, transport)
      const tools = new McpServer({ name: "test", version: "1" }, { capabilities: { logging: {} } })
      tools.registerTool("count", {}, async ({ mcpReq }) => {
        for (const n of numbers(5)) {
          await mcpReq.notify({
            method: "notifications/message",
            params: { level: "info", data: n },
          })
          if (n === 1) cut()
          await pause(30)
        }
        return { content: [{ type: "text", text: sessionId }] }
      })
      await tools.connect(transport)
    }
    const response = await transport.handleRequest(request)
    if (!response.body || request.method !== "POST") return response
    // A connection that breaks in the middle of an answer.
    const link = new TransformStream()
    const broken = new AbortController()
    cut = () => broken.abort(new Error("cut"))
    response.body.pipeTo(link.writable, { signal: broken.signal }).catch(() => {})
    return new Response(link.readable, response)
  }
  for (const round of numbers(2)) {
    const client = new Client({ name: "test", version: "1" })
    const heard = []
    client.fallbackNotificationHandler = async ({ params }) => void heard.push(params.data)
    const transport = new StreamableHTTPClientTransport(new URL("http://test/mcp"), {
      fetch: handle,
    })
    await client.connect(transport)
    const { content } = await client.callTool({ name: "count" })
    assert.equal(content[0].text, transport.sessionId, `session ${round}`)
    assert.deepEqual(heard, numbers(5))
    await client.close()
  }
  const store = createEventStore(starcite, "one")
  const id = await store.storeEvent("a,b*", { jsonrpc: "2.0", id: 1, result: {} })
  assert.equal(await store.getStreamIdForEventId(id), "a,b*")
  assert.equal(await createEventStore(starcite, "two").getStreamIdForEventId(id), undefined)
  assert.equal(
    await createEventStore(starcite, "two").replayEventsAfter(id, { send: assert.fail }),
    "",
  )
})

test("an MCP message is in a replay, or is stored after it", async () => {
  const message = id => ({ jsonrpc: "2.0", id, result: {} })
  const order = []
  const store = id => events.storeEvent("a", message(id)).then(() => order.push(`stored ${id}`))
  let late
  // Each pause gives the other call the time to overtake, which it must not do.
  async function lagging(url, init) {
    if (init.body?.includes('"id":1,')) await pause(100)
    const response = await fetch(url, init)
    if (url.includes("/events")) await Promise.race([(late ??= store(2)), pause(100)])
    return response
  }
  const events = createEventStore(new Starcite(server.url, { fetch: lagging }), "turns")
  const first = await events.storeEvent("a", {})

  const early = store(1)
  await events.replayEventsAfter(first, { send: async (_, { id }) => order.push(`sent ${id}`) })
  order.push("connected")
  await Promise.all([early, late])
  assert.deepEqual(order, ["stored 1", "sent 1", "connected", "stored 2"])
})

test("only the server and a fork end the stream of an adapter", async () => {
  const forge = id => starcite.session(id).append("run.ended", { status: "done" })
  const { stream, finish } = slow(["a", "b"])
  const context = createResumableStreamContext(starcite)
  await context.resumableStream("forged", () => stream)
  const resumed = take(await context.resumeExistingStream("forged"))
  await forge("resumable-stream:forged")
  finish()
  assert.equal((await resumed).join(""), "ab")

  const store = createResumableStreamStore(starcite)
  const read = id => take(store.read(id, "", new AbortController().signal))
  await store.acquire("forged")
  await forge("assistant-stream:forged")
  await store.append("forged", Uint8Array.of(1))
  await starcite.session("assistant-stream:forged").fork({ id: "assistant-stream:cut" })
  await store.finalize("forged", "error", "no money left")
  await forge("assistant-stream:forged")
  await assert.rejects(read("forged"), /no money left/)
  await assert.rejects(read("cut"), /ended by a fork/)
  assert.deepEqual([await store.status("forged"), await store.status("cut")], ["error", "error"])
})

test("the cursors of adapters name the life of their session", async () => {
  const store = createResumableStreamStore(starcite)
  const read = cursor => take(store.read("again", cursor, new AbortController().signal))
  const produce = async () => {
    await store.delete("again")
    await store.acquire("again")
    for (const byte of [1, 2]) await store.append("again", Uint8Array.of(byte))
    await store.finalize("again", "done")
  }
  await produce()
  const [first, second] = await read("")
  assert.deepEqual([await read(first.cursor), await read("2")], [[second], [second]])
  await produce()
  await assert.rejects(read(first.cursor), { code: "resume_invalidated" })

  const events = createEventStore(starcite, "again")
  const old = await events.storeEvent("a", {})
  await starcite.session("mcp:again").delete()
  for (const id of [1, 2]) await events.storeEvent("a", { jsonrpc: "2.0", id, result: {} })
  await assert.rejects(events.replayEventsAfter(old, { send: assert.fail }), {
    code: "resume_invalidated",
  })
})

test("a resumed stream fails if its answer has failed", async () => {
  const streams = createResumableStreamContext(starcite)
  let model
  const makeStream = () => new ReadableStream({ start: controller => void (model = controller) })
  const first = await streams.resumableStream("failing", makeStream)
  model.enqueue("Do not ")
  const resumed = (await streams.resumeExistingStream("failing")).getReader()
  assert.equal((await resumed.read()).value, "Do not ")
  model.error(new Error("overloaded"))
  await assert.rejects(take(first), /overloaded/)
  await assert.rejects(resumed.read(), /ended as failed/)
})
