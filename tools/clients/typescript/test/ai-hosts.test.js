// Hosts that end a function with its response, new chats, and the connections of hidden tabs.
import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { after, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { addMessage } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { idle, openPage, route, shows, textsOf, words } from "./ai/pages.js"
import { DELTA, END, START, endsOf, queuedTexts, scripted } from "./ai/scripted.js"
import { numbers, serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)
const message = id => ({ id, role: "user", parts: [{ type: "text", text: id }] })

/** Serves a route over HTTP. `open` has the bodies of the requests whose responses are open. */
async function host(context, send, { isBuffering } = {}) {
  const open = new Set()
  const app = createServer(async (request, response) => {
    const body = await text(request)
    const members = JSON.parse(body)
    open.add(members)
    response.on("close", () => open.delete(members))
    const result = await send("", { method: "POST", body })
    response.writeHead(result.status, { connection: "close" })
    if (isBuffering) return response.end(await result.text())
    for await (const bytes of result.body) response.write(bytes)
    response.end()
  }).listen(0, "127.0.0.1")
  await once(app, "listening")
  context.after(() => app.close().closeAllConnections())
  const url = `http://127.0.0.1:${app.address().port}`
  return { open, fetch: (_, init) => fetch(url, init), close: () => once(app.close(), "close") }
}

/** What a host can do to a response. Each ends the function once the response has ended. */
const HOSTS = {
  streams: (response, end) =>
    new Response(
      response.body.pipeThrough(new TransformStream({ flush: end, cancel: end })),
      response,
    ),
  buffers: async (response, end) => new Response(await response.text().finally(end), response),
}

for (const [name, pass] of Object.entries(HOSTS)) {
  test(`a held answer is live and whole on a host that ${name} responses`, async context => {
    const functions = []
    const session = await starcite.create()
    const models = []
    const generate = () => new ReadableStream({ start: out => void models.push(out) })
    const page = await openPage(context, starcite, session.id, async (url, init) => {
      const client = new Starcite(server.url)
      functions.push(client)
      return pass(await route(client, generate)(url, init), () => client.close())
    })

    for (const [index, ask] of [() => page.ask("One"), () => page.regenerate()].entries()) {
      void ask()
      await eventually(() => models.length, index + 1)
      for (const chunk of [START, DELTA]) models[index].enqueue(chunk)
      await shows(page, "streaming", "One", "a")
      assert.equal(functions[index].signal.aborted, false)
      for (const chunk of [DELTA, END]) models[index].enqueue(chunk)
      models[index].close()
      await shows(page, "ready", "One", "aa")
      await eventually(() => functions[index].signal.aborted)
    }
    assert.deepEqual(await endsOf(session), ["done", "done"])
  })
}

test("a server that finishes its responses at a deploy finishes the answer", async context => {
  const chat = await scripted(context, starcite)
  const app = await host(context, chat.send)
  const page = await chat.open({}, app.fetch)
  void page.ask("One")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")
  assert.equal(app.open.size, 1)

  const ends = app.close().then(() => endsOf(chat.session))
  ;(await chat.write(0, DELTA, END)).close()
  assert.deepEqual(await ends, ["done"])
  await shows(page, "ready", "One", "aa")
})

for (const isBuffering of [false, true]) {
  const name = isBuffering ? "buffered" : "streamed"
  test(`a document holds its newest three ${name} responses, and all answers go on`, async context => {
    const chats = await Promise.all(numbers(5).map(() => scripted(context, starcite)))
    const ids = chats.map(({ session }) => session.id)
    const app = await host(context, chats[0].send, { isBuffering })
    const pages = []
    for (const chat of chats) {
      pages.push(await chat.open({}, app.fetch))
      void pages.at(-1).ask("One")
      await chats[0].write(pages.length - 1, START, DELTA)
      await shows(pages.at(-1), "streaming", "One", "a")
    }
    await eventually(() => [...app.open].map(({ id }) => id), ids.slice(2))

    for (const [index, page] of pages.entries()) {
      ;(await chats[0].write(index, END)).close()
      await shows(page, "ready", "One", "a")
    }
    await eventually(() => app.open.size, 0)
  })
}

const cutAfter = count => response => {
  const reader = response.body.getReader()
  const pull = async out => {
    if (count-- > 0) return out.enqueue((await reader.read()).value)
    out.error(new TypeError("terminated"))
  }
  return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), response)
}

for (const [name, cut] of Object.entries({ before: cutAfter(0), after: cutAfter(1) })) {
  test(`a response that is cut ${name} its first line leaves no message unsent`, async context => {
    const chat = await scripted(context, starcite)
    // The page learns of the cut before its tail brings the message.
    const transform = async (bytes, out) => (await pause(100), out.enqueue(bytes))
    async function lagging(url, init) {
      const response = await fetch(url, init)
      if (!url.includes("/tail")) return response
      return new Response(response.body.pipeThrough(new TransformStream({ transform })), response)
    }
    const client = new Starcite(server.url, { fetch: lagging })
    const seen = new Set()
    const send = (url, init) => chat.send(url, init).then(cut)
    const onError = error => seen.add(error)
    const page = await openPage(context, client, chat.session.id, send, { onError })
    page.storedChat.subscribe(() => {
      for (const { status } of Object.values(page.getState().details)) seen.add(status)
    })

    void page.ask("One")
    await chat.write(0, START, DELTA)
    await shows(page, "streaming", "One", "a")
    ;(await chat.write(0, END)).close()
    await shows(page, "ready", "One", "a")
    assert.deepEqual([...seen].sort(), ["done", "sending", "streaming"])
  })
}

test("a new chat appears on its own page without a poll", async context => {
  let release
  const created = new Promise(resolve => (release = resolve))
  const send = route(starcite, () => ReadableStream.from(words("a")))
  const slowly = async (url, init) => (await created, send(url, init))
  const start = await openPage(context, starcite, "new", slowly)
  void start.ask("One")
  await eventually(() => textsOf(start), ["One"])
  start.leave()
  await start.stop()

  // The timers of the polls never fire.
  const { setTimeout } = globalThis
  context.mock.method(globalThis, "setTimeout", (work, ms, ...rest) =>
    setTimeout(work.name === "poll" ? () => {} : work, ms, ...rest),
  )
  const own = await openPage(context, starcite, "new", slowly)
  release()
  await shows(own, "ready", "One", "a")
})

test("the polls for a chat that does not exist slow down to one in three seconds", async context => {
  const [{ setTimeout }, delays] = [globalThis, []]
  context.mock.method(globalThis, "setTimeout", (work, ms, ...rest) =>
    setTimeout(work, work.name === "poll" && delays.push(ms) < 12 ? 0 : ms, ...rest),
  )
  await openPage(context, starcite, "missing", assert.fail)
  await eventually(() => delays.length >= 12)
  assert.deepEqual([delays[0], ...delays.slice(7, 12)], [250, ...Array(5).fill(3000)])
})

/** A page in a tab that the test hides, and the number of its open streams. */
async function openTab(context, chat, url) {
  const document = (globalThis.document = new EventTarget())
  const tab = { streams: 0 }
  function counting(address, init) {
    if (address.includes("/tail")) {
      tab.streams++
      init.signal.addEventListener("abort", () => tab.streams--)
    }
    return fetch(address.replace("https:", "http:"), init)
  }
  tab.setVisibility = visibilityState => {
    Object.assign(document, { visibilityState }).dispatchEvent(new Event("visibilitychange"))
  }
  const client = new Starcite(url, { fetch: counting })
  const settings = { queue: true, pageSize: 2 }
  tab.page = await openPage(context, client, chat.session.id, chat.send, { settings })
  context.after(() => delete globalThis.document)
  await eventually(() => tab.streams, 1)
  return tab
}

test("a hidden tab releases its stream once it is idle, and catches up when it is shown", async context => {
  const chat = await scripted(context, starcite)
  const tab = await openTab(context, chat, server.url)
  for (const text of ["One", "Two"]) void tab.page.ask(text)
  await eventually(() => queuedTexts(tab.page), ["Two"])
  tab.setVisibility("hidden")
  await chat.finish(0, "a")
  await chat.write(1, START, DELTA)
  await shows(tab.page, "streaming", "One", "a", "Two", "a")
  ;(await chat.write(1, END)).close()
  await eventually(() => tab.streams, 0)

  await idle(chat.session)
  await addMessage(chat.session, message("Three"))
  tab.setVisibility("visible")
  await shows(tab.page, "ready", "One", "a", "Two", "a", "Three")
  await eventually(() => tab.streams, 1)
})

test("a hidden tab keeps its stream over https", async context => {
  const chat = await scripted(context, starcite)
  const tab = await openTab(context, chat, server.url.replace("http:", "https:"))
  tab.setVisibility("hidden")
  await pause(100)
  await addMessage(chat.session, message("One"))
  await shows(tab.page, "ready", "One")
})
