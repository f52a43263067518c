// `useChat` in Chromium, with a backend process and a server that requires tokens.
import assert from "node:assert/strict"
import { fork } from "node:child_process"
import { once } from "node:events"
import { readFile } from "node:fs/promises"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { fileURLToPath } from "node:url"
import { transformAsync } from "@babel/core"
import reactCompiler from "babel-plugin-react-compiler"
import { build } from "esbuild"
import { compile, compileModule } from "svelte/compiler"
import { compileScript, parse } from "vue/compiler-sfc"
import { redactMessage } from "../../src/ai/index.js"
import { Starcite } from "../../starcite.js"
import { guides } from "../frameworks.js"
import { serveWithTokens } from "../issuer.js"
import { folder, numbers } from "../server.js"
import { eventually, launch } from "./browser.js"

const here = file => fileURLToPath(new URL(file, import.meta.url))
const PAGE = join(await folder({ after }), "page.js")
const [{ server, sign }, openTab] = await Promise.all([
  serveWithTokens({ after }),
  launch({ after }),
  build({
    entryPoints: [here("page.js")],
    outfile: PAGE,
    bundle: true,
    format: "esm",
    minifyWhitespace: true,
  }),
])
const backend = new Starcite(server.url, { token: sign(3600) })
const tabs = await Promise.all([openTab(), openTab()])
const [first, second] = tabs
let app = await startApp()
after(() => app.process.kill())
afterEach(() => Promise.all(tabs.map(tab => tab.run("window.select?.(null)"))))

async function startApp() {
  const env = { ...process.env, STARCITE_URL: server.url, STARCITE_TOKEN: sign(3600), PAGE }
  const child = fork(here("app.js"), { env, execArgv: [] })
  const failed = once(child, "exit").then(() => assert.fail("The app has exited"))
  const [port] = await Promise.race([once(child, "message"), failed])
  return { process: child, url: `http://127.0.0.1:${port}` }
}

async function open(tab, chat, more = {}) {
  await tab.open(
    `${app.url}/?${new URLSearchParams({ chat, user: "ann", starcite: server.url, ...more })}`,
  )
  await tab.until("transport.isLoaded || chat.status === 'error'")
}

const script = async id => (await fetch(`${app.url}/script/${id}`)).json()
const release = async id => (await fetch(`${app.url}/release/${id}`)).json()
const send = (tab, text) => tab.run(`void chat.sendMessage({ text: "${text}" })`)
const shows = (tab, status, ...shown) => tab.until("[chat.status, ...shown]", [status, ...shown])
const allShow = (...expected) => Promise.all(tabs.map(tab => shows(tab, ...expected)))
const textsOf = prompt =>
  prompt.map(({ content }) => content.map(({ text }) => text ?? "").join(""))

async function runStatuses(id) {
  const { events } = await backend.session(id).events({ types: ["run.ended"] })
  return events.map(({ payload }) => payload.status)
}

/** Checks that both tabs have the same messages, in every member, before and after a reload. */
async function checkReload(id) {
  await eventually(async () => !(await backend.session(id).get()).run)
  await open(second, id)
  await second.until("chat.status === 'ready' && 0 < shown.length")
  await first.until("chat.messages.slice(-6)", await second.run("chat.messages"))
}

/** Checks that the stored answer is the one that the AI SDK built from the stream. */
async function checkStreamed() {
  assert.deepEqual(await first.run("chat.messages.at(-1)"), await first.run("streamed.at(-1)"))
}

test("an answer continues after a reload and in a second tab", async () => {
  await Promise.all(tabs.map(tab => open(tab, "reload")))
  await allShow("ready")
  await assert.rejects(backend.session("reload").get(), { code: "session_not_found" })
  await send(first, "Count")
  await shows(first, "streaming", "Count", "1 2 ")
  await first.open()
  await allShow("streaming", "Count", "1 2 ")
  await release("reload")
  await allShow("ready", "Count", "1 2 3 4")
  await send(second, "Hello")
  await allShow("ready", "Count", "1 2 3 4", "Hello", "Answer 2")
  assert.deepEqual(textsOf((await script("reload")).prompts[1]), ["Count", "1 2 3 4", "Hello"])
  await checkReload("reload")
  assert.deepEqual(await runStatuses("reload"), ["done", "done"])
})

test("an answer has several tools of the route and of the page", async () => {
  await open(first, "tools")
  await send(first, "Weather")
  const tools = ["weather", "weather", "locate", "locate", "weather"]
  const answer = `${tools.map(name => `[tool-${name} output-available]`).join("")}Answer 4`
  await shows(first, "ready", "Weather", answer)
  assert.deepEqual(await first.run("located"), ["call-0-0-2", "call-0-1-0"])
  await checkReload("tools")
  await checkStreamed()

  // Both tabs now respond to each call, and the model still takes each step once.
  await send(second, "Weather")
  await allShow("ready", "Weather", answer, "Weather", answer.replace("4", "8"))
  const { prompts } = await script("tools")
  const results = prompts
    .at(-1)
    .filter(({ role }) => role === "tool")
    .flatMap(({ content }) => content)
  const outputs = ["Rain in Rome", "Rain in Bern", "Oslo", "Oslo", "Rain in Oslo"]
  assert.deepEqual(
    results.map(({ output }) => output.value),
    [...outputs, ...outputs],
  )
  await checkReload("tools")
  assert.equal((await script("tools")).prompts.length, 8)
})

test("approvals survive a reload, and two tabs execute a tool once", async () => {
  const books = (...states) => states.map(state => `[tool-book ${state}]`).join("")
  await open(first, "approvals")
  await send(first, "Book")
  await shows(first, "ready", "Book", books("approval-requested", "approval-requested"))
  await Promise.all(tabs.map(tab => open(tab, "approvals")))
  await allShow("ready", "Book", books("approval-requested", "approval-requested"))
  await first.run("decide(0, true)")
  await first.run("decide(1, false)")
  await allShow("ready", "Book", books("output-available", "output-denied", "approval-requested"))
  await Promise.all(tabs.map(tab => tab.run("decide(2, true)")))
  const decided = books("output-available", "output-denied", "output-available")
  await allShow("streaming", "Book", `${decided}1 2 `)
  await second.open()
  await shows(second, "streaming", "Book", `${decided}1 2 `)
  await release("approvals")
  await allShow("ready", "Book", `${decided}1 2 3 4`)
  assert.deepEqual((await script("approvals")).booked, ["Oslo", "Bern"])
  await checkReload("approvals")

  // A new question denies the calls that still wait.
  await send(first, "Book")
  await first.until("[chat.status, shown[3]]", [
    "ready",
    books("approval-requested", "approval-requested"),
  ])
  await send(first, "Hello")
  const denied = books("output-denied", "output-denied")
  await allShow("ready", "Book", `${decided}1 2 3 4`, "Book", denied, "Hello", "Answer 5")
})

test("reasoning and files are stored, and return to the model", async () => {
  await open(first, "files")
  await first.run(`(() => {
    const picked = new DataTransfer()
    picked.items.add(new File(["abc"], "a.txt", { type: "text/plain" }))
    chat.sendMessage({ text: "Draw", files: picked.files, metadata: { mood: "good" } })
  })()`)
  const question = "[file data:text/plain;base64,YWJj]Draw"
  const answer = "[reasoning A dot][file data:image/png;base64,AAAA]1 2 "
  await shows(first, "streaming", question, answer)
  await open(second, "files")
  await shows(second, "streaming", question, answer)
  await release("files")
  await allShow("ready", question, `${answer}3 4`)
  await checkReload("files")
  await checkStreamed()
  assert.deepEqual(await second.run("chat.messages[0].metadata"), { mood: "good" })
  await send(second, "Hello")
  await allShow("ready", question, `${answer}3 4`, "Hello", "Answer 2")
  const [user, assistant] = (await script("files")).prompts[1]
  assert.deepEqual([user.content[0].filename, user.content[0].data.data], ["a.txt", "YWJj"])
  assert.deepEqual(
    assistant.content.map(({ type }) => type),
    ["reasoning", "file", "text"],
  )
  assert.deepEqual(assistant.content[0].providerOptions, { mock: { signature: "signed" } })
})

test("an edit and a regenerated answer replace the later messages", async () => {
  await open(first, "edits")
  await send(first, "Why?")
  await shows(first, "ready", "Why?", "Answer 1")
  await open(second, "edits")
  await send(first, "When?")
  await allShow("ready", "Why?", "Answer 1", "When?", "Answer 2")
  await first.run("void chat.regenerate()")
  await allShow("ready", "Why?", "Answer 1", "When?", "Answer 3")
  await second.run("void chat.regenerate({ messageId: chat.messages[1].id })")
  await allShow("ready", "Why?", "Answer 4")
  await send(first, "Where?")
  await allShow("ready", "Why?", "Answer 4", "Where?", "Answer 5")
  await first.run("void chat.sendMessage({ text: 'How?', messageId: chat.messages[0].id })")
  await allShow("ready", "How?", "Answer 6")
  assert.deepEqual((await script("edits")).prompts.slice(2).map(textsOf), [
    ["Why?", "Answer 1", "When?"],
    ["Why?"],
    ["Why?", "Answer 4", "Where?"],
    ["How?"],
  ])
  await checkReload("edits")
})

test("stop in any tab aborts the model, and leaving the chat does not", async () => {
  await open(first, "stop")
  await send(first, "Count")
  await shows(first, "streaming", "Count", "1 2 ")
  await first.run("select('elsewhere')")
  await shows(first, "ready")
  await first.run("select(null)")
  await first.until("document.body.innerText", "")
  await first.run("select('stop')")
  await open(second, "stop")
  await allShow("streaming", "Count", "1 2 ")
  assert.equal((await backend.session("stop").get()).run.stop, false)
  await second.run("chat.stop()")
  await eventually(() => runStatuses("stop"), ["stopped"])
  await allShow("ready", "Count", "1 2 ")
  assert.equal((await script("stop")).aborted, 1)

  // A tool call without a result must not break the next question.
  await send(first, "Wait")
  await allShow("streaming", "Count", "1 2 ", "Wait", "[tool-wait input-available]")
  await first.run("chat.stop().then(() => void chat.sendMessage({ text: 'Hello' }))")
  await allShow("ready", "Count", "1 2 ", "Wait", "[tool-wait output-error]", "Hello", "Answer 3")
  await checkReload("stop")
})

test("a stop reaches an answer that has not started yet", async () => {
  await open(first, "early")
  await first.run(`(() => {
    const { fetch } = window
    window.fetch = (url, init) => (url === "/api/chat" && chat.stop(), fetch(url, init))
    chat.sendMessage({ text: "Count" })
  })()`)
  await eventually(() => runStatuses("early").catch(({ code }) => code), ["stopped"])
  await checkReload("early")
})

test("a question replaces the answer in progress, and keeps its text", async () => {
  await open(first, "takeover")
  await send(first, "Count")
  await shows(first, "streaming", "Count", "1 2 ")
  await open(second, "takeover")
  await shows(second, "streaming", "Count", "1 2 ")
  await send(second, "Hello")
  await allShow("ready", "Count", "1 2 ", "Hello", "Answer 2")
  await eventually(async () => (await script("takeover")).aborted, 1)
  assert.deepEqual(textsOf((await script("takeover")).prompts[1]), ["Count", "1 2 ", "Hello"])
  await checkReload("takeover")
})

test("queued messages follow a stop and an answer, and a sign-out empties the page", async () => {
  await open(first, "queue", { queue: "" })
  for (const text of ["Count", "Count", "Hello"]) await send(first, text)
  await shows(first, "streaming", "Count", "1 2 ")
  await first.until("transport.getState().queued.length", 2)
  await first.run("chat.stop()")
  await shows(first, "streaming", "Count", "1 2 ", "Count", "1 2 ")
  await release("queue")
  await shows(first, "ready", "Count", "1 2 ", "Count", "1 2 3 4", "Hello", "Answer 3")
  assert.deepEqual(await runStatuses("queue"), ["stopped", "done", "done"])

  await first.run("starcite.close()")
  await shows(first, "ready")
})

test("a long chat opens at its end, and pages backwards", async () => {
  await open(first, "long")
  const all = []
  for (const n of numbers(8)) {
    await first.run(`chat.sendMessage({ text: "Question ${n + 1}" })`)
    all.push(`Question ${n + 1}`, `Answer ${n + 1}`)
  }
  await shows(first, "ready", ...all)
  await open(second, "long")
  await shows(second, "ready", ...all.slice(-6))
  await send(second, "Count")
  await shows(second, "streaming", ...all.slice(-6), "Count", "1 2 ")
  assert.deepEqual(textsOf((await script("long")).prompts.at(-1)), [...all, "Count"])
  await second.run("Promise.all([transport.loadOlder(), transport.loadOlder()])")
  await shows(second, "streaming", ...all.slice(-12), "Count", "1 2 ")
  await release("long")
  await shows(second, "ready", ...all.slice(-12), "Count", "1 2 3 4")
  assert.equal(await second.run("transport.hasOlder"), true)
  await second.run("transport.loadOlder()")
  await allShow("ready", ...all, "Count", "1 2 3 4")
  assert.equal(await second.run("transport.hasOlder"), false)

  // The first tab edits a message that the second has not loaded.
  await open(second, "long")
  await first.run("void chat.sendMessage({ text: 'Edited', messageId: chat.messages[2].id })")
  await allShow("ready", "Question 1", "Answer 1", "Edited", "Answer 10")
})

test("the guide's page offers older messages under React Compiler", async () => {
  await (
    await backend.open("chat")
  ).appendBatch(
    numbers(70).map(position => {
      const message = { id: `m${position}`, role: "user", parts: [{ type: "text", text: "Hello" }] }
      return { type: "ai.message", payload: { position, message } }
    }),
  )
  const [, page] = /```tsx\n(.*?)```/s.exec(await readFile(join(guides, "use-chat.md"), "utf8"))
  const source = `${page}
    import { createRoot } from "react-dom/client"
    import { Starcite as Client } from "starcite"
    const client = new Client("${server.url}", { token: "${sign(3600)}" })
    createRoot(document.body).render(<Chat starcite={client} id="chat" />)`
  const parserOpts = { plugins: ["jsx", "typescript"] }
  const { code } = await transformAsync(source, {
    filename: "page.tsx",
    plugins: [reactCompiler],
    parserOpts,
  })
  assert.match(code, /react\/compiler-runtime/)
  const stdin = { contents: code, loader: "tsx", resolveDir: here(".") }
  const { outputFiles } = await build({
    stdin,
    bundle: true,
    jsx: "automatic",
    minifyWhitespace: true,
    write: false,
  })
  await first.open(`${app.url}/script/chat`)
  await first.run(`(() => { ${outputFiles[0].text} })()`)
  const seen =
    "[document.querySelectorAll('p').length, document.querySelector('button').textContent]"
  await first.until(seen, [50, "Older"])
  await first.run("document.querySelector('button').click()")
  await first.until(seen, [70, "Ask"])
})

/** Compiles a component into a script that defines `mount`, which defines `unmount`. */
const COMPILERS = {
  vue: source => `${compileScript(parse(source).descriptor, { id: "page", inlineTemplate: true, genDefaultAs: "Page" }).content}
    import { createApp } from "vue"
    window.mount = (app = createApp(Page)) => void (app.mount(document.body), window.unmount = () => app.unmount())`,
  svelte: source => `${compile(source, { name: "Page" }).js.code}
    import { mount, unmount } from "svelte"
    window.mount = (page = mount(Page, { target: document.body })) => void (window.unmount = () => unmount(page))`,
}
const svelteModules = {
  name: "svelte",
  setup: bundler =>
    bundler.onLoad({ filter: /\.svelte\.js$/ }, async ({ path }) => {
      return { contents: compileModule(await readFile(path, "utf8"), {}).js.code }
    }),
}

for (const [id, compilePage] of Object.entries(COMPILERS)) {
  test(`the example's page for ${id} loads, resumes and stops answers`, async () => {
    await open(second, id)
    await second.run("chat.sendMessage({ text: 'Hello' })")
    const settings = `"${server.url}", { token: "${sign(3600)}" }), "${id}", { headers: { "x-user": "ann" }, pageSize: 1, queue: true }`
    const page = await readFile(join(guides, `../examples/use-chat/chat.${id}`), "utf8")
    const source = page
      .replace('"http://127.0.0.1:4000"), "chat"', settings)
      .replace("Why is the sky blue?", "Count")
      .replace("transport })", "transport, sendAutomaticallyWhen: () => void window.decisions++ })")
    const stdin = { contents: compilePage(source), resolveDir: here(".") }
    const options = {
      bundle: true,
      conditions: ["svelte"],
      plugins: [svelteModules],
      minifyWhitespace: true,
      write: false,
    }
    const { outputFiles } = await build({ stdin, ...options })
    await first.open(`${app.url}/script/${id}`)
    await first.run(`(() => { ${outputFiles[0].text}; mount() })()`)
    const has = (...texts) =>
      first.until("[...document.querySelectorAll('p')].map(one => one.textContent)", texts)
    const press = name =>
      first.run(
        `[...document.querySelectorAll('button')].find(one => one.textContent === "${name}").click()`,
      )
    await has("Answer 1")
    await press("Older")
    await has("Hello", "Answer 1")
    await press("Ask")
    await has("Hello", "Answer 1", "Count", "1 2 ")
    await first.run("unmount()")
    await first.run("mount()")
    await has("1 2 ")
    await release(id)
    await has("1 2 3 4")
    await shows(second, "ready", "Hello", "Answer 1", "Count", "1 2 3 4")
    await send(second, "Count")
    await has("1 2 3 4", "Count", "1 2 ")
    await press("Stop")
    await eventually(() => runStatuses(id), ["done", "done", "stopped"])

    // The page must not continue an answer that another tab has stopped.
    await second.until("chat.status", "ready")
    await send(second, "Count")
    await has("1 2 3 4", "Count", "1 2 ", "Count", "1 2 ")
    await first.run("window.decisions = 0")
    await second.until("[chat.status, shown.at(-1)]", ["streaming", "1 2 "])
    await second.run("chat.stop().then(() => void chat.sendMessage({ text: 'Count' }))")
    await has("1 2 3 4", "Count", "1 2 ", "Count", "1 2 ", "Count", "1 2 ")
    assert.equal(await first.run("window.decisions"), 0)

    const earlier = ["1 2 3 4", "Count", "1 2 ", "Count", "1 2 ", "Count"]
    await press("Ask")
    await release(id)
    await has(...earlier, "1 2 3 4", "Count", "1 2 ")
    await press("Stop")
  })
}

test("a redacted message leaves every tab, also during an answer", async () => {
  const redact = async index => {
    const { id } = await first.run(`chat.messages.at(${index})`)
    return redactMessage(backend.session("redacted"), id)
  }
  await open(first, "redacted")
  for (const text of ["Secret", "Hello"]) await first.run(`chat.sendMessage({ text: "${text}" })`)
  await open(second, "redacted")
  await allShow("ready", "Secret", "Answer 1", "Hello", "Answer 2")
  await redact(0)
  await allShow("ready", "Answer 1", "Hello", "Answer 2")
  await redact(-1)
  await allShow("ready", "Answer 1", "Hello")

  await send(first, "Count")
  await allShow("streaming", "Answer 1", "Hello", "Count", "1 2 ")
  assert.deepEqual(textsOf((await script("redacted")).prompts[2]), ["Answer 1", "Hello", "Count"])
  await assert.rejects(redact(-1), { code: "run_active" })
  await redact(-2)
  await allShow("streaming", "Answer 1", "Hello", "1 2 ")
  await release("redacted")
  await allShow("ready", "Answer 1", "Hello", "1 2 3 4")
  await checkReload("redacted")

  for (const index of [2, 1, 0]) await redact(index)
  await allShow("ready")
  await send(second, "Again")
  await allShow("ready", "Again", "Answer 4")
})

test("a user can neither read nor write another user's chat", async () => {
  await open(first, "private")
  await send(first, "Count")
  await shows(first, "streaming", "Count", "1 2 ")
  await open(second, "private", { user: "bob" })
  await second.until("[chat.error?.code, ...shown]", ["forbidden_session"])
  const { last_seq } = await backend.session("private").get()
  const [question, answer] = await first.run("chat.messages")
  for (const messages of [[question], [question, answer]]) {
    const body = JSON.stringify({ id: "private", messages, version: 3 })
    const response = await fetch(`${app.url}/api/chat`, {
      method: "POST",
      headers: { "x-user": "bob" },
      body,
    })
    assert.deepEqual([response.status, (await response.json()).error], [403, "forbidden_session"])
  }
  assert.equal((await backend.session("private").get()).last_seq, last_seq)
  await release("private")
  await shows(first, "ready", "Count", "1 2 3 4")

  await backend.session("private").delete()
  await first.until("[chat.error?.code, ...shown]", ["session_deleted"])
})

test("a model's error reaches each tab, and regenerate recovers", async () => {
  await open(first, "error")
  await send(first, "Fail")
  await shows(first, "streaming", "Fail", "1 2 ")
  await open(second, "error")
  await shows(second, "streaming", "Fail", "1 2 ")
  await release("error")
  await allShow("error", "Fail", "1 2 ")
  await eventually(() => runStatuses("error"), ["failed"])
  await first.run("void chat.regenerate()")
  await allShow("streaming", "Fail", "1 2 ")
  await first.run("chat.stop()")
  await checkReload("error")
})

test("a message that the route has rejected stays in the page, and is sent again", async () => {
  await open(first, "rejected")
  await send(first, "Hello")
  await shows(first, "ready", "Hello", "Answer 1")
  await first.run(
    "chat.sendMessage({ parts: [{ type: 'text', text: 'Large' }], metadata: 'x'.repeat(8e6) })",
  )
  await first.until("[chat.error?.code, ...shown]", [
    "payload_too_large",
    "Hello",
    "Answer 1",
    "Large",
  ])
  await first.run(
    "chat.setMessages(messages => messages.map(message => ({ ...message, metadata: {} })))",
  )
  await first.run("void chat.regenerate()")
  await shows(first, "ready", "Hello", "Answer 1", "Large", "Answer 2")
  await checkReload("rejected")
})

test("resumeStream loads a chat after a failure to read", async () => {
  await open(first, "retry")
  await send(first, "Hello")
  await shows(first, "ready", "Hello", "Answer 1")
  await open(first, "elsewhere")
  await first.run(`(() => {
    const { fetch } = window
    const refused = async () => new Response("Blocked", { status: 403 })
    window.fetch = (url, init) => (url.includes("/retry/") ? refused() : fetch(url, init))
    window.unblock = () => void (window.fetch = fetch)
    select("retry")
  })()`)
  await shows(first, "error")
  await first.run("(unblock(), chat.resumeStream())")
  await shows(first, "ready", "Hello", "Answer 1")
})

test("an answer is whole after kill -9 of the server", async () => {
  await open(first, "kill")
  await send(first, "Count")
  await shows(first, "streaming", "Count", "1 2 ")
  await server.kill()
  await release("kill")
  await server.start()
  await shows(first, "ready", "Count", "1 2 3 4")
  await checkReload("kill")
  await checkStreamed()
  assert.deepEqual(await runStatuses("kill"), ["done"])
})

test("the partial answer stays after kill -9 of the app", async () => {
  // The run must outlast a pause of the app before its first words.
  await open(first, "crash", { ttlSeconds: 15 })
  await send(first, "Count")
  await first.until("shown", ["Count", "1 2 "])
  app.process.kill("SIGKILL")
  const started = startApp()
  await shows(first, "error", "Count", "1 2 ")
  app = await started
  await checkReload("crash")
  await second.until("transport.getState().lastStatus", "lost")
  await send(second, "Hello")
  await shows(second, "ready", "Count", "1 2 ", "Hello", "Answer 1")
  assert.deepEqual(textsOf((await script("crash")).prompts[0]), ["Count", "1 2 ", "Hello"])
})
