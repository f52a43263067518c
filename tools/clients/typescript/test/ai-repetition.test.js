// A request that reaches the route twice, as after a proxy's retry, starts one answer.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Chat } from "@ai-sdk/react"
import { StarciteChatTransport, loadMessages, redactMessage } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { idle, mount, route, shows, words } from "./ai/pages.js"
import { DELTA, END, START, endsOf, scripted, storedTexts } from "./ai/scripted.js"
import { serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

/** What a page does after its first answer, and the chat that results. */
const ACTIONS = {
  message: [page => page.ask("Two"), ["One", "Old", "Two", "a"]],
  edit: [page => page.sendMessage({ text: "Two", messageId: page.messages[0].id }), ["Two", "a"]],
  regeneration: [page => page.regenerate(), ["One", "a"]],
}

/** A page with one answer. `requests` has what it has posted. */
async function answered(context, routeOptions) {
  const chat = await scripted(context, starcite, routeOptions)
  const network = { requests: [], send: chat.send }
  const page = await chat.open({}, (url, init) => {
    network.requests.push(init)
    return network.send(url, init)
  })
  void page.ask("One")
  await chat.finish(0, "Old")
  await shows(page, "ready", "One", "Old")
  return { chat, page, network }
}

for (const [name, [act, expected]] of Object.entries(ACTIONS)) {
  test(`a repeated ${name} changes nothing before, during or after its answer`, async context => {
    const { chat, page, network } = await answered(context)
    const repeat = async () => assert.equal((await chat.send("", network.requests[1])).status, 200)
    void act(page)
    await chat.call(1)
    await repeat()
    await chat.write(1, START, DELTA)
    await shows(page, "streaming", ...expected)
    await repeat()
    ;(await chat.write(1, END)).close()
    await shows(page, "ready", ...expected)
    await repeat()
    assert.deepEqual([chat.calls.length, await endsOf(chat.session)], [2, ["done", "done"]])

    void page.regenerate()
    await chat.finish(2, "b")
    await shows(page, "ready", ...expected.with(-1, "b"))
  })

  test(`a copy of a ${name} that has read the chat first ends no answer`, async context => {
    const { chat, page, network } = await answered(context)
    network.send = (url, init) => {
      async function overtaken(address, request) {
        if (address.includes("/runs?") && chat.calls.length === 1) {
          await chat.send(url, init)
          await chat.write(1, START, DELTA)
        }
        return fetch(address, request)
      }
      const client = new Starcite(server.url, { fetch: overtaken })
      return (network.response = route(client, assert.fail)(url, init))
    }
    void act(page)
    await chat.call(1)
    assert.equal((await network.response).status, 200)
    ;(await chat.write(1, END)).close()
    await shows(page, "ready", ...expected)
    assert.deepEqual(await endsOf(chat.session), ["done", "done"])
  })
}

/** What takes the question "Two" out of the route's sight, and the chat that results. */
const REMOVALS = {
  regeneration: [page => page.regenerate({ messageId: page.messages[1].id }), ["One", "b"]],
  edit: [page => page.sendMessage({ text: "New", messageId: page.messages[0].id }), ["New", "b"]],
  "later message": [page => page.ask("Three"), ["One", "Old", "Two", "a", "Three", "b"]],
}

/** A page with the answer to a second question. */
async function answeredTwice(context, routeOptions) {
  const { chat, page, network } = await answered(context, routeOptions)
  void page.ask("Two")
  await chat.finish(1, "a")
  await shows(page, "ready", "One", "Old", "Two", "a")
  return { chat, page, network }
}

// Seeds 700309 and 700482 of the random test.
for (const [name, [remove, expected]] of Object.entries(REMOVALS)) {
  test(`a copy of a message that arrives after its ${name} changes nothing`, async context => {
    const { chat, page, network } = await answeredTwice(context, { last: 1 })
    void remove(page)
    await chat.write(2, ...words("b").slice(0, -1))
    await shows(page, "streaming", ...expected)
    assert.equal((await chat.send("", network.requests[1])).status, 200)
    ;(await chat.write(2, END)).close()
    await shows(page, "ready", ...expected)
    assert.deepEqual(await endsOf(chat.session), ["done", "done", "done"])
  })
}

test("a copy that has read the chat first does not restore a removed message", async context => {
  const { chat, page, network } = await answered(context)
  const [isHeld, release] = [Promise.withResolvers(), Promise.withResolvers()]
  async function holding(url, init) {
    if (url.includes("/runs?")) await (isHeld.resolve(), release.promise)
    return fetch(url, init)
  }
  network.send = async (url, init) => {
    network.send = chat.send
    network.copy = route(new Starcite(server.url, { fetch: holding }), assert.fail)(url, init)
    await isHeld.promise
    return chat.send(url, init)
  }
  void page.ask("Two")
  await chat.finish(1, "a")
  await shows(page, "ready", "One", "Old", "Two", "a")
  void page.regenerate({ messageId: page.messages[1].id })
  await chat.finish(2, "b")
  await shows(page, "ready", "One", "b")
  release.resolve()
  assert.equal((await network.copy).status, 200)
  assert.deepEqual(await storedTexts(chat.session), ["One", "b"])
})

test("a copy does not restore a redacted message", async context => {
  const { chat, page, network } = await answeredTwice(context)
  for (const { id } of page.messages.slice(2)) await redactMessage(chat.session, id)
  assert.equal((await chat.send("", network.requests[1])).status, 200)
  assert.deepEqual(await storedTexts(chat.session), ["One", "Old"])
})

test("a copy does not restart a regeneration that was stopped without a part", async context => {
  const { chat, page, network } = await answered(context)
  for (const call of [1, 2]) {
    void page.regenerate()
    await chat.call(call)
    await page.stop()
    await idle(chat.session)
    await shows(page, "ready", "One", "Old")
  }
  assert.equal((await chat.send("", network.requests[1])).status, 200)
  assert.deepEqual(await endsOf(chat.session), ["done", "stopped", "stopped"])
})

test("a retry does not restore a message that was removed unseen", async context => {
  const { chat, page, network } = await answered(context)
  const other = await chat.open()
  network.send = () => Promise.reject(new TypeError("Failed to fetch"))
  await page.ask("Two")
  const { id } = page.lastMessage
  page.leave()

  // The request arrives after all, and the other tab removes its message.
  await chat.send("", network.requests[1])
  await chat.finish(1, "a")
  await shows(other, "ready", "One", "Old", "Two", "a")
  void other.regenerate({ messageId: other.messages[1].id })
  await chat.finish(2, "b")
  await shows(other, "ready", "One", "b")

  network.send = (url, init) => (network.response = chat.send(url, init))
  const reopened = await mount(context, page.storedChat)
  await shows(reopened, "ready", "One", "b", "Two")
  void reopened.regenerate({ messageId: id })
  await eventually(() => network.requests.length, 3)
  assert.equal((await network.response).status, 200)
  await shows(reopened, "ready", "One", "b")
})

test("a request answers although the response to its run's start was lost", async () => {
  let starts = 0
  async function losing(url, init) {
    const response = await fetch(url, init)
    if (url.includes("/runs?") && starts++ === 0) throw new TypeError("fetch failed")
    return response
  }
  const client = new Starcite(server.url, { fetch: losing })
  const messages = [{ id: "q", role: "user", parts: [{ type: "text", text: "One" }] }]
  const send = route(client, () => ReadableStream.from(words("a")))
  await (await send("", { method: "POST", body: JSON.stringify({ id: "lost", messages }) })).text()
  const session = starcite.session("lost")
  assert.deepEqual([await storedTexts(session), await endsOf(session)], [["One", "a"], ["done"]])
})

test("a second regeneration replaces one that has no part yet", async context => {
  const { chat, page } = await answered(context)
  void page.regenerate()
  await chat.call(1)
  void page.regenerate()
  await chat.finish(2, "b")
  await shows(page, "ready", "One", "b")
})

test("a page regenerates the history from its server before its first load", async context => {
  const { chat } = await answered(context)
  await idle(chat.session)
  const { messages } = await loadMessages(chat.session)
  const transport = new StarciteChatTransport(starcite, chat.session.id, { fetch: chat.send })
  const page = new Chat({ id: transport.id, transport, messages })
  const leave = transport.connect(page)
  context.after(() => (leave(), page.stop()))
  void page.regenerate()
  await chat.finish(1, "b")
  await eventually(() => storedTexts(chat.session), ["One", "b"])
})
