// Builds docs/examples/product, and uses it in a browser. The working directory has a copy of it.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { dirname, resolve } from "node:path"
import { test } from "node:test"
import { parseEnv } from "node:util"
import { Starcite } from "../../../../clients/typescript/starcite.js"
import { eventually, launch } from "../../../../clients/typescript/test/ai/browser.js"
import { freePort, numbers } from "../../../../clients/typescript/test/server.js"

const NEXT = createRequire(resolve("package.json")).resolve("next/dist/bin/next")

const all = selector => `[...document.querySelectorAll(${JSON.stringify(selector)})]`
const texts = selector => `${all(selector)}.map(node => node.textContent)`
const TITLES = texts("nav a")
const PARTS = texts("article:not([data-status=queued]) :is(.text, .tool)")
const QUEUED = texts("[data-status=queued] .text")
const FOCUSED = "document.activeElement.ariaLabel ?? document.activeElement.textContent"
const DRAFT = `document.querySelector("[name=text]").value`
const EDITED = `document.querySelector("[name=edited]")`
const FILES = texts(".files span")
const ALERTS = texts("body > [role=alert], .page [role=alert], .outage:not(:empty)")
const OUTAGE = "The chat cannot be reached. Reconnecting…"
const IS_LEAVING_ALLOWED = `dispatchEvent(new Event("beforeunload", { cancelable: true }))`
const IS_IDLE = `!document.querySelector("[aria-busy=true]")`
/** The stand-in model takes a tenth of a second for each word. */
const words = count => Array.from({ length: count }, (_, index) => `w${index}`).join(" ")

/** What a user does in a tab. */
class Page {
  constructor(tab, url) {
    this.tab = tab
    this.url = url
  }

  async open(path) {
    await this.tab.open(new URL(path, this.url).href)
    await this.isLoaded()
  }

  /** Waits for the scripts of a new document. */
  async isLoaded() {
    await this.tab.until(
      `!window.isPrevious && Object.keys(document.querySelector("main")).some(key => key.startsWith("__react"))`,
    )
    await this.tab.run("void (window.confirm = () => true)")
  }

  /** Presses the last button or link of this name. */
  async click(name) {
    const isNamed = `node => (node.ariaLabel ?? node.textContent) === ${JSON.stringify(name)}`
    const press = "node => (node.focus(), node.click(), true)"
    await this.tab.until(`(${press})(${all("button:enabled, a")}.findLast(${isNamed}))`)
  }

  async press(name) {
    await this.tab.until(IS_IDLE)
    await this.click(name)
  }

  type(field, text) {
    // React ignores a change through the element's own setter.
    const type = `node => (
      Reflect.set(Object.getPrototypeOf(node), "value", ${JSON.stringify(text)}, node),
      node.dispatchEvent(new Event("input", { bubbles: true }))
    )`
    return this.tab.until(`(${type})(document.querySelector("[name=${field}]"))`)
  }

  async submit(field, text, button) {
    await this.type(field, text)
    await this.click(button)
  }

  attach(name, bytes) {
    return this.tab.run(`void (picker => {
      const transfer = new DataTransfer()
      transfer.items.add(new File(["a".repeat(${bytes})], "${name}", { type: "text/plain" }))
      picker.files = transfer.files
      picker.dispatchEvent(new Event("change", { bubbles: true }))
    })(document.querySelector("[type=file]"))`)
  }

  async signIn(user) {
    await this.tab.run("window.isPrevious = true")
    await this.submit("user", user, "Sign in")
    await this.isLoaded()
    await this.tab.until(texts(".account span"), [user.normalize()])
  }

  async signOut() {
    await this.tab.run("window.isPrevious = true")
    await this.click("Sign out")
    await this.isLoaded()
    await this.tab.until("location.pathname", "/sign-in")
  }

  /** Returns the new link, and leaves the dialog open. */
  async share() {
    await this.press("Share")
    await this.click("Create a link")
    await this.tab.until(`${all("dialog[open] input")}.length`, 1)
    return this.tab.run(`document.querySelector("dialog input").value`)
  }

  async newChat() {
    await this.click("New chat")
    await this.tab.until(`location.pathname === "/" && !!document.querySelector(".welcome")`)
  }

  async ask(text) {
    await this.tab.until(IS_IDLE)
    await this.submit("text", text, "Send")
  }

  async rename(title) {
    await this.click("Rename")
    await this.submit("edited", title, "Save")
  }

  deleteChat() {
    const button = `document.querySelector("[aria-current=page] ~ [aria-label=Delete]")`
    return this.tab.until(`(${button}.click(), true)`)
  }

  /** Ignores the numbers of the answers. */
  endsWith(...parts) {
    const shown = `${PARTS}.slice(-${parts.length}).map(text => text.replace(/^Answer \\d+ to: /, "Re: "))`
    return this.tab.until(shown, parts)
  }

  isAnswering() {
    return this.tab.until(`/^Answer .* w1/.test(${PARTS}.at(-1))`)
  }

  isPainted() {
    return this.tab.run(
      "new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))",
    )
  }

  chatId() {
    return this.tab.run(`location.pathname.match(/^\\/chat\\/(.+)/)[1]`)
  }

  /** The browser of the tests shows every tab. */
  setHidden(isHidden) {
    return this.tab.run(`void (
      Object.defineProperty(document, "hidden", { value: ${isHidden}, configurable: true }),
      Object.defineProperty(document, "visibilityState", { value: "${isHidden ? "hidden" : "visible"}", configurable: true }),
      document.dispatchEvent(new Event("visibilitychange"))
    )`)
  }

  /** Fails the requests whose URL matches, after any `delay`, until the page calls `repair`. */
  refuse(pattern) {
    return this.tab.run(`void (real => {
      window.fetch = async (url, options) => {
        if (!${pattern}.test(url)) return real(url, options)
        await window.delay?.promise
        return new Response("", { status: 400 })
      }
      window.repair = () => void (window.fetch = real)
    })(fetch)`)
  }
}

/** Starts a server that ends with the test, and waits until `url` responds. */
async function serve(context, url, [program, ...args], env) {
  const stdio = ["ignore", "ignore", "inherit"]
  const server = spawn(program, args, { env: { ...process.env, ...env }, stdio })
  context.after(() => server.kill("SIGKILL"))
  await eventually(() => {
    assert.equal(server.exitCode, null, `${args} has exited`)
    return fetch(url).then(
      ({ ok }) => ok,
      () => false,
    )
  })
  return server
}

function startStarcite(context, port) {
  return serve(context, `http://127.0.0.1:${port}/health/ready`, ["sh", "starcite.sh", port], {
    PATH: `${dirname(process.env.STARCITE)}:${process.env.PATH}`,
    STARCITE_AUDIT: "off",
    STARCITE_CORES: 1,
    STARCITE_LOG_LEVEL: "error",
    STARCITE_NUM_GROUPS: 8,
  })
}

test("the application builds, and its types are right", async () => {
  const [status] = await once(
    spawn(process.execPath, [NEXT, "build"], { stdio: "inherit" }),
    "exit",
  )
  assert.equal(status, 0)
})

test("the production build works", async context => {
  const starcitePort = await freePort()
  const starcite = await startStarcite(context, starcitePort)
  const settings = parseEnv(readFileSync(".env.local", "utf8"))
  const backend = new Starcite(settings.STARCITE_URL, { token: settings.STARCITE_TOKEN })
  context.after(() => backend.close())
  const port = await freePort()
  const url = `http://127.0.0.1:${port}`
  const app = await serve(context, url, [
    process.execPath,
    NEXT,
    "start",
    "-H",
    "127.0.0.1",
    "-p",
    port,
  ])
  const openTab = await launch(context)
  const page = new Page(await openTab(), url)
  const { tab } = page
  const request = (user, path, options = {}) =>
    fetch(new URL(path, url), {
      ...options,
      // A busy application could close an idle connection on which a request has just arrived.
      headers: { ...options.headers, cookie: `user=${user}`, connection: "close" },
    })
  const html = async (user, path) =>
    (await (await request(user, path)).text()).replace(/<script.*?<\/script>/gs, "")
  const runEnds = async id => {
    const { events } = await backend.session(id).events({ types: ["run.ended"] })
    return events.map(({ payload }) => payload.status)
  }
  /** Each step builds on the previous ones, so the first failure ends the test. */
  async function step(name, work) {
    console.log(`step: ${name}`)
    await work()
  }
  let id, link, actions

  await step("the start page becomes the chat without a blank moment", async () => {
    await page.open("/")
    await page.signIn("ann")
    await tab.run(`void (window.main = document.querySelector("main"))`)
    await tab.run(`void new MutationObserver(() => {
      const isShown = !!document.querySelector("article")
      window.wasBlank ||= window.wasShown && !isShown
      window.wasShown ||= isShown
    }).observe(document.body, { subtree: true, childList: true })`)
    await page.ask("My secret")
    await tab.until(PARTS, ["My secret", "Answer 1 to: My secret"])
    await tab.until(TITLES, ["My secret"])
    id = await page.chatId()
    assert.deepEqual(await tab.run("[main.isConnected, wasBlank]"), [true, false])

    await page.newChat()
    await tab.run("history.back()")
    await tab.until(PARTS, ["My secret", "Answer 1 to: My secret"])
  })

  await step("titles, versions, feedback and sharing", async () => {
    await tab.run(`void (real => {
      window.actions = []
      window.fetch = (url, options) => {
        const headers = Object.fromEntries(new Headers(options?.headers))
        if (headers["next-action"]) actions.push({ method: "POST", headers, body: options.body })
        return real(url, options)
      }
    })(fetch)`)
    await page.rename("Trip")
    await tab.until(TITLES, ["Trip"])
    await page.press("Regenerate")
    await tab.until(PARTS, ["My secret", "Answer 2 to: My secret"])
    await tab.until(texts("output"), ["2 / 2"])
    // A slow switch makes the chat busy, as this run does.
    await eventually(() => runEnds(id), ["done", "done"])
    await tab.until(IS_IDLE)
    const run = await backend.session(id).begin()
    await tab.until(IS_IDLE, false)
    await page.click("Previous")
    await tab.until(PARTS, ["My secret", "Answer 1 to: My secret"])
    await tab.until(texts("output"), ["1 / 2"])
    // The switch has replaced the run.
    await run.end().catch(() => {})
    await page.isPainted()
    assert.equal(await tab.run(FOCUSED), "Previous")
    await page.press("Edit")
    await tab.until(`[document.activeElement.name, ${EDITED}.selectionStart]`, ["edited", 9])
    await page.submit("edited", "Hello", "Save")
    await tab.until(PARTS, ["Hello", "Answer 3 to: Hello"])
    await tab.until(FOCUSED, "Message")
    await tab.until(texts(".spoken"), ["Answer 3 to: Hello"])
    await tab.run("void (navigator.clipboard.writeText = async text => (window.copied = text))")
    await page.press("Copy")
    await tab.until("window.copied", "Answer 3 to: Hello")
    await page.press("Like")
    await tab.until(`${all("[aria-pressed=true]")}.length`, 1)
    const withdrawn = await page.share()
    assert.equal((await request("", withdrawn)).status, 200)
    await page.click("Withdraw")
    await tab.until(texts("header > button"), ["Share"])
    assert.equal((await request("", withdrawn)).status, 404)
    await page.press("Done")
    link = await page.share()
    await page.press("Done")
    actions = await tab.run("actions")
  })

  await step("the server renders the history, for its owner only", async () => {
    assert.match(
      await html("ann", `/chat/${id}`),
      /<p class="text">Hello<\/p>.*<p>Answer 3 to: Hello<\/p>/s,
    )
    const foreign = await request("bob", `/chat/${id}`)
    assert.equal(foreign.status, 404)
    assert.doesNotMatch(await foreign.text(), /Hello/)
    assert.equal((await request("", `/chat/${id}`)).url, `${url}/sign-in`)
  })

  await step("tools, with a reload and a failed request before the approval", async () => {
    await page.ask("book")
    await tab.until(`${texts("button")}.includes("Approve")`)
    await page.open(`/chat/${id}`)
    await tab.until(TITLES, ["Trip"])
    await page.press("Shared")
    await tab.until(`${all("dialog[open] input")}.map(node => node.value)`, [link])
    await page.press("Done")
    const forks = await Array.fromAsync(backend.list({ forkedFrom: id, archived: "all" }))
    assert.equal(forks.length, 1)
    await page.refuse(/api\/chat/)
    await page.press("Approve")
    await tab.until(ALERTS, ["Something went wrong. Please try again."])
    await page.endsWith("book Approved, not sent yet")
    await tab.run("repair()")
    await page.press("Continue")
    await page.endsWith("book ResultBooked a hotel in Oslo.", "The tool call is complete.")
    await tab.until(FOCUSED, "Message")
    assert.equal(await tab.run(`document.querySelector(".tool pre").checkVisibility()`), false)
    await page.ask("book")
    await page.press("Deny")
    await page.endsWith("book Denied", "The tool call is complete.")
    await page.ask("timeZone")
    await page.press("Send my time zone")
    const zone = await tab.run("Intl.DateTimeFormat().resolvedOptions().timeZone")
    await page.endsWith(`timeZone Result${zone}`, "The tool call is complete.")
  })

  await step("Markdown, scrolling, and no image from elsewhere", async () => {
    await page.ask("Markdown")
    await tab.until(texts(".reasoning, .sources a"), [
      "ReasoningA weekend fits into a table.",
      "Oslo",
    ])
    await page.ask("**bold** ![](/beacon) <img src=/beacon> end")
    await page.endsWith("Re: bold  <img src=/beacon> end")
    assert.deepEqual(await tab.run(texts("article :is(strong, img)")), ["opera house", "bold"])
    const isVisible = `${all("article")}.at(-1).getBoundingClientRect().bottom <= document.querySelector(".composer").offsetTop`
    await tab.until(isVisible)
    await tab.run(`document.querySelector("article").scrollIntoView()`)
    await tab.until(isVisible, false)
    await page.press("Latest")
    await tab.until(isVisible)
  })

  await step("a draft with attachments survives a change of chats and a reload", async () => {
    await page.newChat()
    await page.attach("a.txt", 3)
    await tab.until(FILES, ["a.txt"])
    await page.attach("large.txt", 2_000_000)
    await tab.until(FILES, ["a.txt", "large.txt"])
    await page.attach("larger.txt", 1_000_001)
    await tab.until(ALERTS, ["Attach at most 3 MB."])
    await page.type("text", "Read")
    await page.click("Trip")
    await tab.until(`[${PARTS}[0], ${DRAFT}, ${FILES}, ${ALERTS}]`, ["Hello", "", [], []])
    await page.open("/")
    await tab.until(`[${DRAFT}, ${FILES}]`, ["Read", ["a.txt", "large.txt"]])
    await page.click("Remove large.txt")
    await page.click("Send")
    await page.endsWith("Re: [file] Read")
    await tab.until(TITLES, ["Read", "Trip"])
    await page.open(`/chat/${await page.chatId()}`)
    await tab.until("document.querySelector('[download]').href", "data:text/plain;base64,YWFh")
    await tab.until(TITLES, ["Read", "Trip"])
    assert.deepEqual(await tab.run(`[${DRAFT}, ${FILES}]`), ["", []])
    assert.match(await html("", await page.share()), /Attachments are not shared/)
    await page.press("Done")
  })

  await step("a failed request to the route, and a failed list", async () => {
    await page.refuse(/api\/chat/)
    await page.ask("Discarded")
    await tab.until(ALERTS, ["Something went wrong. Please try again."])
    await page.press("Discard")
    await tab.until(`[${ALERTS}, ${IS_LEAVING_ALLOWED}]`, [[], true])
    await tab.run("void (window.delay = Promise.withResolvers())")
    await page.ask("Again")
    await tab.until(IS_IDLE, false)
    await page.submit("text", "Behind", "Send")
    await tab.until(QUEUED, ["Behind"])
    await tab.run("(repair(), delay.resolve())")
    await tab.until(`[${texts("article small")}, ${DRAFT}]`, [["Not sent"], "Behind"])
    await page.press("Send")
    await tab.until(texts(".notice"), ["First retry or discard the message that was not sent."])
    await page.press("Retry")
    await page.endsWith("Again", "Re: Again")
    await tab.until(ALERTS, [])
    await page.press("Send")
    await page.endsWith("Re: [file] Read", "Again", "Re: Again", "Behind", "Re: Behind")
    await tab.until(TITLES, ["Read", "Trip"])
    await page.refuse(/order=recent/)
    await page.rename("Oslo")
    await tab.until(`${texts("button")}.includes("Reconnect")`)
    await tab.run("repair()")
    await page.press("Reconnect")
    await tab.until(TITLES, ["Read", "Oslo"])
  })

  await step("a reload during an answer, the queue, and Stop", async () => {
    const chat = await page.chatId()
    await page.ask(words(2000))
    await page.isAnswering()
    assert.match(await html("ann", `/chat/${chat}`), /<p>Answer \d+ to: w0 w1/)
    await tab.beforeLoad(`new MutationObserver(() => {
      const isShown = /Answer \\d+ to: w0/.test(document.querySelector("main")?.textContent)
      window.wasBlank ||= window.wasShown && !isShown
      window.wasShown ||= isShown
    }).observe(document, { subtree: true, childList: true, characterData: true })`)
    await page.open(`/chat/${chat}`)
    await tab.until(`${all("article")}.at(-1).dataset.status`, "streaming")
    await tab.until(IS_IDLE, false)
    assert.deepEqual(await tab.run("[wasShown, !!wasBlank]"), [true, false])
    await page.submit("text", "Next", "Send")
    await page.submit("text", "Never", "Send")
    await tab.until(QUEUED, ["Next", "Never"])
    await page.click("Remove from the queue")
    await tab.until(QUEUED, ["Next"])
    assert.deepEqual(await runEnds(chat), ["done", "done", "done"])

    await page.newChat()
    assert.equal(await tab.run(IS_LEAVING_ALLOWED), false)
    await page.click("Read")
    await tab.until(QUEUED, ["Next"])
    await tab.run("void (window.confirm = question => void (window.asked = question))")
    await page.click("Sign out")
    assert.match(await tab.run("asked"), /discard what you have not sent/)
    await tab.run("void (window.confirm = () => true)")
    await page.click("Stop")
    await page.endsWith("Next", "Re: Next")
    await eventually(() => runEnds(chat), ["done", "done", "done", "stopped", "done"])
    await tab.until(FOCUSED, "Message")
    assert.equal(await tab.run(IS_LEAVING_ALLOWED), true)
  })

  await step("Stop works beside hidden tabs, which catch up when they are shown", async () => {
    const chat = await page.chatId()
    const hidden = [new Page(await openTab(), url), new Page(await openTab(), url)]
    for (const other of hidden) {
      await other.tab.beforeLoad(`(real => {
        window.streams = 0
        window.fetch = (url, options) => {
          if (options?.headers?.accept === "text/event-stream") {
            streams++
            options.signal.addEventListener("abort", () => streams--)
          }
          return real(url, options)
        }
      })(fetch)`)
      await other.open(`/chat/${chat}`)
      await other.tab.until("streams", 2)
      await other.tab.until(TITLES, ["Read", "Oslo"])
      await other.setHidden(true)
      await other.tab.until("streams", 0)
    }
    await page.ask(words(2000))
    await page.isAnswering()
    await page.click("Stop")
    await eventually(async () => (await runEnds(chat)).slice(5), ["stopped"])
    await page.ask("Last")
    await backend.session(chat).update({ title: "Renamed" })
    await page.endsWith("Re: Last")
    assert.deepEqual(await hidden[0].tab.run(`[${TITLES}[0], ${PARTS}.at(-2)]`), ["Read", "Next"])

    await hidden[0].setHidden(false)
    await hidden[0].endsWith("Last", "Re: Last")
    await hidden[0].tab.until(TITLES, ["Renamed", "Oslo"])
    await backend.session(chat).update({ title: "Read" })
    for (const other of hidden) await other.tab.open("about:blank")
  })

  await step("a guest reads only the text of a shared chat", async () => {
    assert.match(await html("", link), /Hello.*Answer 3 to: Hello/s)
    assert.doesNotMatch(await (await request("", link)).text(), /secret|isLiked|Booked/)
    assert.equal((await request("", `/shared/${id}`)).status, 404)
    // The guide warns of this.
    const fork = backend.session(new URL(link).pathname.slice(1))
    assert.match(JSON.stringify(await fork.events()), /secret/)
  })

  await step("routes and actions serve only the owner", async () => {
    assert.equal(actions.length, 5)
    const withdrawal = { ...actions[3], body: JSON.stringify([new URL(link).pathname.slice(1)]) }
    for (const action of [...actions, withdrawal]) {
      assert.equal((await request("bob", `/chat/${id}`, action)).status, 500, action.body)
    }
    assert.equal((await request("", link)).status, 200)
    assert.equal((await backend.session(id).get()).title, "Oslo")
    assert.equal((await request("ann", `/chat/${id}`, actions[0])).status, 200)
    await tab.until(TITLES, ["Read", "Trip"])

    const post = async (user, path, body) =>
      (await request(user, path, { method: "POST", body })).status
    assert.equal(await post("ann", "/api/token", "ann"), 200)
    assert.equal(await post("bob", "/api/token", "ann"), 401)
    assert.equal(await post("", "/api/token", ""), 401)
    assert.equal(await post("", "/api/chat", "{}"), 401)
  })

  await step("the next user gets nothing of the previous one, in any tab", async () => {
    const other = new Page(await openTab(), url)
    await other.open(`/chat/${id}`)
    await other.tab.until(TITLES, ["Read", "Trip"])
    await other.type("text", "Hello, as a draft")
    await page.open(`/chat/${id}`)
    await page.type("text", "Hello, as a draft")
    await page.newChat()
    await page.type("text", "Hello, as a draft")
    await other.tab.run("window.isPrevious = true")
    await page.signOut()
    await other.isLoaded()
    // Scripts count too, because they hold what the server has rendered.
    const remains = `[
      document.documentElement.outerHTML,
      JSON.stringify([sessionStorage, localStorage]),
      ...${all("textarea")}.map(node => node.value),
    ].join().match(/Trip|Hello|"ann\\b/g)`
    for (const each of [tab, other.tab]) await each.until(remains, null)
    // A tab that was elsewhere misses the sign-out.
    await other.tab.run(
      `void Object.assign(sessionStorage, { user: "ann", "draft:new/text": '"Hello"' })`,
    )
    await other.tab.open("about:blank")

    // The accent is a character of its own.
    await page.signIn("Jose\u0301 M.")
    await backend.session(id).update({ title: "Trip again" })
    await page.attach("mine.txt", 3)
    await tab.until(FILES, ["mine.txt"])
    await page.click("Send")
    await page.endsWith("Re: [file]")
    await tab.until(TITLES, ["mine.txt"])
    await other.open("/")
    await other.tab.until(TITLES, ["mine.txt"])
    for (const each of [tab, other.tab]) assert.equal(await each.run(remains), null)
    await other.tab.open("about:blank")

    // The browser's history still has Ann's chat.
    const steps = `navigation.entries().findLastIndex(({ url }) => url.endsWith("${id}")) - navigation.currentEntry.index`
    await tab.run(`history.go(${steps})`)
    await tab.until(texts("h1"), ["There is no such chat"])
    await tab.until(TITLES, ["mine.txt"])
    assert.equal(await tab.run(remains), null)
    await page.signOut()
    await page.signIn("ann")
  })

  await step("an outage shows, loses nothing, and leaves no error behind", async () => {
    await tab.until(TITLES, ["Read", "Trip again"])
    starcite.kill("SIGKILL")
    await once(starcite, "exit")
    await tab.until(ALERTS, [OUTAGE])
    await page.ask("First")
    await tab.until(texts(".chat-link:has(small)"), ["FirstNot sent yet"])
    await page.type("text", "A draft")
    await page.click("Trip again")
    await tab.until(`location.pathname`, `/chat/${id}`)
    await tab.until(`[${DRAFT}, ${PARTS}]`, ["", []])
    await page.rename("Typed once")
    await tab.until(ALERTS, [OUTAGE, "The chat could not be renamed."])

    await startStarcite(context, starcitePort)
    await tab.until(`[${PARTS}[0], ${ALERTS}]`, ["Hello", []])
    assert.equal(await tab.run(`${EDITED}.value`), "Typed once")
    await page.click("Cancel")
    await page.click("First")
    await tab.until(`[${PARTS}[0], ${DRAFT}]`, ["First", "A draft"])
    // On a slow machine, the route has given up before the end of the outage.
    await tab.until(
      `(${all("button")}.find(node => node.textContent === "Retry")?.click(), ${PARTS}.length)`,
      2,
    )
    await page.endsWith("First", "Re: First")
    await tab.until(IS_IDLE)
    await page.deleteChat()
    await tab.until(`[${TITLES}, Object.keys(sessionStorage)]`, [["Read", "Trip again"], ["user"]])
  })

  await step("a phone's buttons fit a finger", async () => {
    const frame = `Object.assign(document.createElement("iframe"), { src: "/chat/${id}", width: 390 })`
    await tab.run(`void document.body.append(${frame})`)
    const sizes = `[...frames[0].document.querySelectorAll("main button.icon")]
      .flatMap(node => [node.offsetWidth, node.offsetHeight]).filter(size => size > 0)`
    await tab.until(`Math.min(...${sizes})`, 44)
    await tab.run(`document.querySelector("iframe").remove()`)
  })

  await step("a deletion also ends the link", async () => {
    await page.click("Trip again")
    await tab.until(`${PARTS}[0]`, "Hello")
    await page.deleteChat()
    await tab.until(TITLES, ["Read"])
    await tab.until("location.pathname", "/")
    await eventually(async () => (await request("", link)).status, 404)
  })

  await step("many chats, a long one, and the keyboard", async () => {
    const owner = { tenant_id: "acme", id: "ann", type: "user" }
    await Promise.all(numbers(58).map(n => backend.create({ owner, title: `Chat ${n}` })))
    const long = await backend.create({ owner, title: "Long" })
    await long.appendBatch(
      numbers(110).map(position => {
        const message = {
          id: `m${position}`,
          role: "user",
          parts: [{ type: "text", text: `m${position}` }],
        }
        return { type: "ai.message", payload: { position, message } }
      }),
    )
    await page.click("More chats")
    await tab.until(`${TITLES}.length`, 60)

    await page.click("Long")
    const top = `Math.round(${all(".text")}.find(node => node.textContent === "m60").getBoundingClientRect().top)`
    await tab.until(`(${all(".column > button")}[0].scrollIntoView(), ${PARTS}.length)`, 50)
    // The browser chooses its scroll anchor when it renders.
    await page.isPainted()
    const before = await tab.run(top)
    await page.click("Older messages")
    await tab.until(`${PARTS}.length`, 100)
    assert.equal(await tab.run(top), before)

    await page.click("Skip to the message field")
    await tab.until(FOCUSED, "Message")
    await page.click("Chats")
    await tab.until(`document.querySelector(".shell").dataset.open`, "true")
    await tab.until(
      `(dispatchEvent(new KeyboardEvent("keydown", { key: "Escape" })), document.querySelector(".shell").dataset.open)`,
      "false",
    )
    await page.newChat()
  })

  await step("a SIGTERM lets an answer finish", async () => {
    await page.ask(words(80))
    await page.isAnswering()
    app.kill("SIGTERM")
    await page.endsWith(`Re: ${words(80)}`)
    await eventually(() => app.exitCode, 143)
    assert.deepEqual(await runEnds(await page.chatId()), ["done"])
  })
})
