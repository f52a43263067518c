// The versions, updates and forks of messages, with the tokens that the guide gives a page and a route.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import {
  addMessage,
  forkAtMessage,
  listVersions,
  loadMessages,
  redactMessage,
  updateMessage,
} from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { fromGuide, hanging, idle, openPage, route, shows, textsOf, words } from "./ai/pages.js"
import { user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { dice, numbers } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })
const reader = await user(backend, server.url, "ann", ["read", "stop"])
const showVersion = await fromGuide("function showVersion")

/** A chat whose answers count. `outputs` go first, and `hooks` run once before a request of the route. */
async function start(context) {
  const session = await backend.create({ owner: { type: "user", id: "ann" } })
  const [outputs, hooks, prompts] = [[], {}, []]
  const writer = new Starcite(server.url, {
    token: sign(3600, { sub: "user:ann", scopes: ["session:read", "session:append"] }),
    async fetch(url, init) {
      const name = new URL(url).pathname.split("/").at(-1)
      const hook = hooks[name]
      delete hooks[name]
      await hook?.()
      return fetch(url, init)
    },
  })
  function generate(turn) {
    const count = prompts.push(textsOf(turn))
    return outputs.shift()?.() ?? ReadableStream.from(words(`A${count}`))
  }
  const open = () =>
    openPage(context, reader, session.id, route(writer, generate, { onError() {} }))
  const stored = async () => textsOf(await loadMessages(session))
  const log = async () => JSON.stringify(await session.events({ limit: 1000 }))
  return { session, outputs, hooks, prompts, open, stored, log, page: await open() }
}

const step = (page, index, by) => showVersion(page.transport, page.messages[index].id, by)
const versionOf = (page, index) => page.getState().details[page.messages[index].id].version
const OPENING = [{ type: "start" }, { type: "start-step" }, { type: "text-start", id: "t" }]

test("a regeneration that ends before its first part leaves the chat unchanged", async context => {
  const { session, page, outputs } = await start(context)
  for (const text of ["One", "Two"]) await page.ask(text)
  const before = await loadMessages(session)
  const cases = [
    [() => Promise.reject(new Error("No key")), "The answer failed."],
    [
      () => ReadableStream.from([...OPENING, { type: "error", errorText: "Overloaded" }]),
      "Overloaded",
    ],
    [() => (void page.stop(), hanging(OPENING))],
    [() => ReadableStream.from(OPENING)],
  ]
  for (const [output, error] of cases) {
    outputs.push(output)
    await page.regenerate({ messageId: page.messages[1].id })
    await idle(session)
    await shows(page, error ? "error" : "ready", "One", "A1", "Two", "A2")
    assert.deepEqual([page.error?.message, await loadMessages(session)], [error, before])
  }
})

test("a version returns with its later messages, in every tab and for the model", async context => {
  const { page, open, outputs, prompts, session } = await start(context)
  const other = await open()
  const bothShow = (...texts) => eventually(() => [page, other].map(textsOf), [texts, texts])
  for (const text of ["One", "Two"]) await page.ask(text)
  const { messages, details } = await loadMessages(session)
  outputs.push(() => hanging(words("Half")))
  void page.regenerate({ messageId: page.messages[1].id })
  await bothShow("One", "Half")
  assert.deepEqual([versionOf(other, 0), versionOf(other, 1)], [undefined, { number: 2, count: 2 }])
  await step(other, 1, -1)
  await bothShow("One", "A1", "Two", "A2")
  assert.deepEqual(page.getState().details[messages[1].id], {
    ...details[messages[1].id],
    version: { number: 1, count: 2 },
  })
  await page.ask("Three")
  assert.deepEqual(prompts.at(-1), ["One", "A1", "Two", "A2", "Three"])
  await step(page, 1, 1)
  await bothShow("One", "Half")
  assert.equal(page.getState().lastStatus, "stopped")

  for (const text of ["Edited", "One"]) await page.sendMessage({ text, messageId: messages[0].id })
  assert.deepEqual(versionOf(page, 0), { number: 3, count: 3 })
  await step(page, 0, -2)
  await bothShow("One", "Half")
  await assert.rejects(page.transport.switchVersion(messages[0].id, "1"), {
    code: "invalid_chat_request",
  })
  await assert.rejects(page.transport.listVersions("none"), { code: "not_found" })
})

for (const request of ["events", "runs", "append"]) {
  test(`a switch restores nothing that is removed before the request for ${request}`, async context => {
    const { session, page, hooks, stored, log } = await start(context)
    for (const text of ["One", "Secret"]) await page.ask(text)
    const secretId = page.messages[2].id
    await page.regenerate({ messageId: page.messages[1].id })
    const answerId = page.messages[1].id
    hooks[request] = () => redactMessage(session, secretId)
    await step(page, 1, -1)
    await shows(page, "ready", "One", "A1", "A2")
    hooks[request] = () => redactMessage(session, answerId)
    await assert.rejects(step(page, 1, 1), { code: "chat_changed" })
    assert.deepEqual(await stored(), ["One", "A1", "A2"])
    assert.doesNotMatch(await log(), /"Secret"|"A3"/)
  })
}

test("a switch does not remove a message that was sent at the same time", async context => {
  const { page, open, hooks, stored } = await start(context)
  await page.ask("One")
  await page.regenerate()
  hooks.runs = async () => (await open()).ask("Two")
  await assert.rejects(step(page, 1, -1), { code: "chat_changed" })
  assert.deepEqual(await stored(), ["One", "A2", "Two", "A3"])
})

test("an imported branch returns, although it exceeds a batch", async context => {
  const { session, open, stored } = await start(context)
  const put = (position, text = `m${position}`) => {
    return {
      type: "ai.message",
      payload: {
        position,
        message: { id: `m${position}`, role: "user", parts: [{ type: "text", text }] },
      },
    }
  }
  await session.appendBatch(numbers(1000).map(n => put(n)))
  await session.appendBatch([put(1000), put(0, "Edited")])
  await step(await open(), 0, -1)
  assert.deepEqual(
    await stored(),
    numbers(1001).map(n => `m${n}`),
  )
})

test("an update reaches every reader, outlasts copies, and is erased with its message", async context => {
  const { session, page, open, outputs, log } = await start(context)
  outputs.push(() =>
    hanging([{ type: "start", messageMetadata: { model: "m" } }, ...words("Half")]),
  )
  void page.ask("One")
  await shows(page, "streaming", "One", "Half")
  const [question, { id }] = page.messages
  await updateMessage(session, id, { metadata: { rating: 1, note: "Secret" } })
  await page.stop()
  await idle(session)
  assert.equal((await loadMessages(session, { last: 1 })).messages[0].metadata.rating, 1)
  await page.ask("Two")
  await updateMessage(session, id, { metadata: { rating: 2 } })
  await updateMessage(session, question.id, { metadata: { isPinned: true } })
  const expected = { model: "m", rating: 2, note: "Secret" }
  for (const tab of [page, await open()]) await eventually(() => tab.messages[1].metadata, expected)
  await page.regenerate({ messageId: id })
  await step(page, 1, -1)
  await eventually(() => page.messages[1].metadata, expected)

  const fork = await session.fork()
  await updateMessage(fork, id, { metadata: { other: "Secret" } })
  await redactMessage(session, id, { forks: true })
  assert.doesNotMatch((await log()) + JSON.stringify(await fork.events()), /Secret/)
  assert.deepEqual((await loadMessages(session)).messages[0].metadata, { isPinned: true })
  await assert.rejects(updateMessage(session, id, { metadata: {} }), { code: "not_found" })
  for (const changes of [{}, { metadata: [] }, { metadata: {}, parts: [] }]) {
    await assert.rejects(updateMessage(session, question.id, changes), { code: "invalid_event" })
  }

  const late = async (url, init) => (
    url.includes("/append") && (await redactMessage(session, question.id)),
    fetch(url, init)
  )
  const racing = new Starcite(server.url, { token: sign(3600), fetch: late }).session(session.id)
  await assert.rejects(updateMessage(racing, question.id, { metadata: { note: "Secret" } }), {
    code: "not_found",
  })
  assert.doesNotMatch(await log(), /Secret/)
})

test("a fork ends with its message, and continues", async context => {
  const { session, page, outputs, stored } = await start(context)
  outputs.push(() => hanging(words("Half")))
  void page.ask("One")
  await shows(page, "streaming", "One", "Half")
  await page.ask("Two")
  await page.regenerate()
  const texts = await stored()
  for (const [index, { id }] of page.messages.entries()) {
    const fork = await forkAtMessage(session, id)
    await addMessage(fork, { role: "user", parts: [{ type: "text", text: "More" }] }, { waitMs: 0 })
    assert.deepEqual(textsOf(await loadMessages(fork)), [...texts.slice(0, index + 1), "More"])
  }
  const fork = await fromGuide("const fork", {
    starcite: backend,
    chatId: session.id,
    loadMessages,
    updateMessage,
    forkAtMessage,
  })
  assert.deepEqual((await loadMessages(fork)).messages[3].metadata, { rating: "good" })
  await assert.rejects(forkAtMessage(session, "none"), { code: "not_found" })
})

test("after any changes, a reader that skips shows what the positions of all events say", async context => {
  const { session, page } = await start(context)
  const pick = dice(Number(process.env.SEED ?? 7))
  const questionId = () => pick(page.messages.filter(({ role }) => role === "user").slice(-3)).id
  const changes = [
    ...numbers(3).map(() => n => page.ask(`Q${n}`)),
    () => page.regenerate({ messageId: questionId() }),
    n => page.sendMessage({ text: `E${n}`, messageId: questionId() }),
    () => 1 < page.messages.length && redactMessage(session, pick(page.messages.slice(1)).id),
    async () => {
      const { id } =
        page.messages.findLast((_, index) => versionOf(page, index)) ?? page.messages[0]
      await page.transport.switchVersion(id, pick(await listVersions(session, id)).id)
    },
  ]
  await page.ask("First")
  for (const n of numbers(40)) {
    await pick(changes)(n)
    const { events } = await session.events({ types: ["ai.message"], limit: 1000 })
    const puts = events.reduce(
      (all, { payload }) => [...all.filter(({ position }) => position < payload.position), payload],
      [],
    )
    const [messages, last] = [puts.map(({ message }) => message), pick([2, 5, Infinity])]
    assert.deepEqual((await loadMessages(session, { last })).messages, messages.slice(-last))
    await shows(page, "ready", ...textsOf({ messages }))
  }
})
