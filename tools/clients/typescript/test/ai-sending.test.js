// Queued messages, edits by a cut, Stop in other tabs, and a sign-out.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { lastAssistantMessageIsCompleteWithToolCalls as sendAutomaticallyWhen } from "ai"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { idle, openPage, route, shows, textsOf, words } from "./ai/pages.js"
import { DELTA, END, START, endsOf, queuedTexts, scripted, storedTexts } from "./ai/scripted.js"
import { numbers, serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)
const QUEUE = { settings: { queue: true } }

/** A chat whose model repeats the question in lower case. */
async function echoing(context, questions) {
  const session = await starcite.create()
  const echo = ({ messages }) => {
    return ReadableStream.from(words(textsOf({ messages }).at(-1).toLowerCase()))
  }
  const open = options => openPage(context, starcite, session.id, route(starcite, echo), options)
  const page = await open()
  for (const question of questions) await page.ask(question)
  await eventually(() => page.getState().lastStatus, "done")
  return { session, page, open }
}

test("queued messages wait for their turns, while the answer streams on", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  void page.ask("One")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")
  void page.sendMessage({ text: "Two" }, { body: { tone: "dry" } })
  for (const text of ["Dropped", "Three"]) void page.ask(text)
  await eventually(() => queuedTexts(page), ["Two", "Dropped", "Three"])
  const { queued, details } = page.getState()
  assert.equal(details[queued[0].id].status, "queued")
  assert.deepEqual([page.unqueue(queued[1].id), page.unqueue(queued[1].id)], [true, false])

  await chat.write(0, DELTA)
  await shows(page, "streaming", "One", "aa")
  ;(await chat.write(0, END)).close()
  await shows(page, "submitted", "One", "aa", "Two", "")
  assert.deepEqual([(await chat.call(1)).body.tone, queuedTexts(page)], ["dry", ["Three"]])
  await chat.finish(1, "b")
  await chat.finish(2, "c")
  await shows(page, "ready", "One", "aa", "Two", "b", "Three", "c")
  assert.deepEqual(await endsOf(chat.session), ["done", "done", "done"])
  assert.equal(page.messages[2].id, queued[0].id)
})

test("a stop ends only the current answer, and a failure loses no message", async context => {
  const chat = await scripted(context, starcite)
  const errors = []
  const page = await chat.open({ ...QUEUE, onError: error => errors.push(error.message) })
  for (const text of ["One", "Two"]) void page.ask(text)
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")
  await page.stop()
  assert.deepEqual((await chat.call(1)).asked, ["One", "a", "Two"])

  void page.ask("Three")
  await eventually(() => queuedTexts(page), ["Three"])
  ;(await chat.write(1, { type: "error", errorText: "Overloaded" })).close()
  await chat.finish(2, "c")
  await shows(page, "ready", "One", "a", "Two", "Three", "c")
  assert.deepEqual(await endsOf(chat.session), ["stopped", "failed", "done"])
  assert.deepEqual(errors, ["Overloaded"])
})

test("the queues of two tabs cut off no answer", async context => {
  const chat = await scripted(context, starcite)
  const tabs = [await chat.open(QUEUE), await chat.open(QUEUE)]
  // Neither tab knows of a run yet, so the route must refuse one of them.
  for (const [index, tab] of tabs.entries()) void tab.ask(`Tab ${index}`)
  await chat.call(0)
  await eventually(() => tabs.flatMap(queuedTexts).length, 1)
  await chat.finish(0, "a")
  await chat.finish(1, "b")
  await eventually(() => endsOf(chat.session), ["done", "done"])
  const stored = await storedTexts(chat.session)
  assert.deepEqual(stored.toSorted(), ["Tab 0", "Tab 1", "a", "b"])
  for (const tab of tabs) await shows(tab, "ready", ...stored)
})

test("the page's tools run once, and their answer continues before the queue", async context => {
  const chat = await scripted(context, starcite)
  const ran = []
  async function onToolCall({ toolCall: { toolCallId } }) {
    await new Promise(resolve => setTimeout(resolve, 10))
    ran.push(toolCallId)
    void page.addToolOutput({ toolCallId, output: "Oslo" })
  }
  const page = await chat.open({ ...QUEUE, onToolCall, sendAutomaticallyWhen })
  for (const text of ["One", "Two"]) void page.ask(text)
  await eventually(() => queuedTexts(page), ["Two"])
  const calls = ["x", "y"].map(toolCallId => {
    return { type: "tool-input-available", toolCallId, toolName: "locate", input: {} }
  })
  ;(await chat.write(0, { type: "start-step" }, ...calls, START, DELTA, END)).close()
  assert.deepEqual((await chat.call(1)).asked, ["One", "output-availableoutput-availablea"])
  ;(await chat.write(1, { type: "start-step" }, ...words("b"))).close()
  assert.equal((await chat.call(2)).asked.at(-1), "Two")
  assert.deepEqual(ran, ["x", "y"])
})

test("a full queue leaves the message unsent", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  for (const n of numbers(102)) void page.ask(`Question ${n}`)
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "Question 0", "a", "Question 101")
  const { queued, details } = page.getState()
  const { status, error } = details[page.messages[2].id]
  assert.deepEqual([queued.length, status, error.code], [100, "unsent", "queue_full"])
  page.leave()
})

test("a cut and a new message are an edit", async context => {
  const { session, page, open } = await echoing(context, ["One", "Wrong", "Three"])
  const { id } = page.messages[2]
  page.messages = page.messages.slice(0, 2)
  await page.ask("Right")
  await page.ask("Four")
  await shows(page, "ready", "One", "one", "Right", "right", "Four", "four")
  assert.deepEqual(page.getState().details[id].version, { number: 2, count: 2 })

  // To hide older messages is no cut.
  page.messages = page.messages.slice(2)
  await page.ask("Five")
  assert.equal((await storedTexts(session)).length, 8)

  const other = await open()
  await eventually(() => other.messages.length, 8)
  other.messages = []
  await other.ask("Six")
  assert.deepEqual(await storedTexts(session), ["Six", "six"])
})

test("a cut cannot remove a question that the page has not shown", async context => {
  const { session, page, open } = await echoing(context, ["One", "Two"])
  let release
  const gate = new Promise(resolve => (release = resolve))
  const unused = route(starcite, () => assert.fail("the model was called"))
  const fetch = async (url, init) => (await gate, unused(url, init))
  const late = await open({ settings: { fetch } })
  await shows(late, "ready", "One", "one", "Two", "two")
  late.messages = late.messages.slice(0, 2)
  const editing = late.ask("Edit")
  await page.ask("Three")
  release()
  await editing
  assert.equal(late.error.code, "chat_changed")
  assert.deepEqual(await storedTexts(session), ["One", "one", "Two", "two", "Three", "three"])
})

test("every tab can stop a regeneration before its first part", async context => {
  const chat = await scripted(context, starcite)
  const [first, second] = [await chat.open(), await chat.open()]
  void first.ask("One")
  await chat.finish(0, "Old")
  for (const tab of [first, second]) await shows(tab, "ready", "One", "Old")

  for (const [index, open] of [async () => second, chat.open].entries()) {
    void first.regenerate()
    await chat.call(index + 1)
    const tab = await open()
    await shows(tab, "submitted", "One", "Old")
    await tab.stop()
    await idle(chat.session)
    for (const page of [first, tab]) await shows(page, "ready", "One", "Old")
  }

  void first.regenerate()
  await shows(second, "submitted", "One", "Old")
  await chat.write(3, START, DELTA)
  await shows(second, "streaming", "One", "a")
  assert.deepEqual(await endsOf(chat.session), ["done", "stopped", "stopped"])
})

test("a sign-out empties the chat, sends nothing more, and stops no model", async context => {
  const chat = await scripted(context, starcite)
  const own = new Starcite(server.url)
  const page = await openPage(context, own, chat.session.id, chat.send, QUEUE)
  for (const text of ["One", "Two"]) void page.ask(text)
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")

  own.close()
  const { details, queued } = page.getState()
  assert.deepEqual([page.messages, details, queued], [[], {}, []])
  ;(await chat.write(0, DELTA, END)).close()
  await eventually(() => endsOf(chat.session), ["done"])
  await shows(page, "ready")

  await page.ask("Three")
  await shows(page, "error")
  assert.deepEqual([page.error.code, chat.calls.length], ["client_closed", 1])
})
