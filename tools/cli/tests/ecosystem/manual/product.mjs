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
    await this.tab.until(
      `Object.keys(document.querySelector("main")).some(key => key.startsWith("__react"))`,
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

  async submit(field, text, button) {
    await this.tab.until(
      `document.querySelector("[name=${field}]").value = ${JSON.stringify(text)}`,
      text,
    )
    await this.click(button)
  }

  async signIn(user) {
    await this.submit("user", user, "Sign in")
    await this.tab.until(texts(".account span"), [user])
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

  /** Ignores the numbers of the answers. */
  endsWith(...parts) {
    const shown = `${PARTS}.slice(-${parts.length}).map(text => text.replace(/^Answer \\d+ to: /, "Re: "))`
    return this.tab.until(shown, parts)
  }

  isAnswering() {
    return this.tab.until(`/^Answer .* w1/.test(${PARTS}.at(-1))`)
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

  /** Fails the requests whose URL matches, until the page calls `repair`. */
  refuse(pattern) {
    return this.tab.run(`void (real => {
      window.fetch = async (url, options) => (${pattern}.test(url) ? new Response("", { status: 400 }) : real(url, options))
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

async function startStarcite(context) {
  const port = await freePort()
  await serve(context, `http://127.0.0.1:${port}/health/ready`, ["sh", "starcite.sh", port], {
    PATH: `${dirname(process.env.STARCITE)}:${process.env.PATH}`,
    STARCITE_AUDIT: "off",
    STARCITE_CORES: 1,
    STARCITE_LOG_LEVEL: "error",
    STARCITE_NUM_GROUPS: 8,
  })
  const settings = parseEnv(readFileSync(".env.local", "utf8"))
  return new Starcite(settings.STARCITE_URL, { token: settings.STARCITE_TOKEN })
}

test("the application builds, and its types are right", async () => {
  const [status] = await once(
    spawn(process.execPath, [NEXT, "build"], { stdio: "inherit" }),
    "exit",
  )
  assert.equal(status, 0)
})

test("the production build works", async context => {
  const backend = await startStarcite(context)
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
      headers: { ...options.headers, cookie: `user=${user}` },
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
    await tab.until("document.title", "Trip")
    await page.press("Regenerate")
    await tab.until(PARTS, ["My secret", "Answer 2 to: My secret"])
    await tab.until(texts("output"), ["2 / 2"])
    await page.press("Previous")
    await tab.until(PARTS, ["My secret", "Answer 1 to: My secret"])
    await page.press("Edit")
    await page.submit("edited", "Hello", "Save")
    await tab.until(PARTS, ["Hello", "Answer 3 to: Hello"])
    await tab.until(FOCUSED, "Message")
    await tab.until(texts(".spoken"), ["Answer 3 to: Hello"])
    await tab.run("void (navigator.clipboard.writeText = async text => (window.copied = text))")
    await page.press("Copy")
    await tab.until("window.copied", "Answer 3 to: Hello")
    await page.press("Like")
    await tab.until(`${all("[aria-pressed=true]")}.length`, 1)
    await page.press("Share")
    await tab.until(`document.querySelector("dialog").open`)
    link = await tab.run(`document.querySelector("dialog input").value`)
    await page.press("Done")
    actions = await tab.run("actions")
  })

  await step("the server renders the history, for its owner only", async () => {
    assert.match(
      await html("ann", `/chat/${id}`),
      /<p class="text">Hello<\/p>.*<p>Answer 3 to: Hello<\/p>/s,
    )
    assert.match(await html("ann", `/chat/${id}`), /<title>Trip<\/title>/)
    const foreign = await request("bob", `/chat/${id}`)
    assert.equal(foreign.status, 404)
    assert.doesNotMatch(await foreign.text(), /Hello/)
    assert.equal((await request("", `/chat/${id}`)).url, `${url}/sign-in`)
  })

  await step("tools, with a reload before the approval", async () => {
    await page.ask("book")
    await tab.until(`${texts("button")}.includes("Approve")`)
    await page.open(`/chat/${id}`)
    await tab.until(TITLES, ["Trip"])
    await page.press("Approve")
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

  await step("an attachment, in a second chat", async () => {
    await page.newChat()
    const attach = bytes =>
      tab.run(`void (picker => {
      const transfer = new DataTransfer()
      transfer.items.add(new File(["a".repeat(${bytes})], "a.txt", { type: "text/plain" }))
      picker.files = transfer.files
      picker.dispatchEvent(new Event("change", { bubbles: true }))
    })(document.querySelector("[type=file]"))`)
    await attach(3_000_001)
    await tab.until(texts(".notice, .files"), ["Attach at most 3 MB."])
    await page.press("Dismiss")
    await attach(3)
    await tab.until(texts(".notice, .files"), ["a.txt"])
    await page.ask("Read")
    await page.endsWith("Re: [file] Read")
    await tab.until(TITLES, ["Read", "Trip"])
    await page.open(`/chat/${await page.chatId()}`)
    await tab.until("document.querySelector('[download]').href", "data:text/plain;base64,YWFh")
  })

  await step("a failed request to the route, and a failed list", async () => {
    await page.refuse(/api\/chat/)
    await page.ask("Again")
    await tab.until(texts("small"), ["Not sent"])
    await tab.until(texts("main [role=alert]"), ["Something went wrong. Please try again."])
    await tab.run("repair()")
    await page.press("Retry")
    await page.endsWith("Read", "Re: [file] Read", "Again", "Re: Again")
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
    assert.deepEqual(await runEnds(chat), ["done", "done"])

    await page.newChat()
    const isLeavingAllowed = `dispatchEvent(new Event("beforeunload", { cancelable: true }))`
    assert.equal(await tab.run(isLeavingAllowed), false)
    await page.click("Read")
    await tab.until(QUEUED, ["Next"])
    await page.click("Stop")
    await page.endsWith("Next", "Re: Next")
    await eventually(() => runEnds(chat), ["done", "done", "stopped", "done"])
    await tab.until(FOCUSED, "Message")
    assert.equal(await tab.run(isLeavingAllowed), true)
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
    await eventually(async () => (await runEnds(chat)).slice(4), ["stopped"])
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
    assert.equal(actions.length, 3)
    for (const action of actions) {
      assert.equal((await request("bob", `/chat/${id}`, action)).status, 500, action.body)
    }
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
    await page.click("Trip")
    await tab.until(`${PARTS}[0]`, "Hello")
    await page.newChat()
    await tab.run("void (window.isSameDocument = true)")
    await tab.run(`void (window.announced = [], window.channel = new BroadcastChannel("user"))`)
    await tab.run("void (channel.onmessage = ({ data }) => announced.push(data))")
    await page.click("Sign out")
    await other.tab.until("location.pathname", "/sign-in")
    await tab.until("location.pathname", "/sign-in")
    // Each tab's layout and page announce the sign-out. A late one would reload Bob's tab.
    await tab.until(`announced.filter(user => user === "").length >= 4`)
    await tab.run(`void new MutationObserver(() => {
      window.hasLeaked ||= /Trip|Hello/.test(document.body.innerText)
    }).observe(document.body, { subtree: true, childList: true })`)

    await page.signIn("bob")
    await backend.session(id).update({ title: "Trip again" })
    await page.ask("Mine")
    await page.endsWith("Mine", "Re: Mine")
    await tab.until(TITLES, ["Mine"])
    await other.tab.until(TITLES, ["Mine"])
    await other.tab.open("about:blank")

    // The browser's history still has Ann's chat.
    const steps = `navigation.entries().findLastIndex(({ url }) => url.endsWith("${id}")) - navigation.currentEntry.index`
    await tab.run(`history.go(${steps})`)
    await tab.until(texts("h1"), ["There is no such chat"])
    assert.deepEqual(await tab.run("[isSameDocument, hasLeaked]"), [true, false])
    await page.click("Sign out")
    await page.signIn("ann")
  })

  await step("a deletion also ends the link", async () => {
    await page.click("Trip again")
    await tab.until(`${PARTS}[0]`, "Hello")
    await tab.run(`document.querySelector("[aria-current=page] ~ [aria-label=Delete]").click()`)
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
    await tab.run("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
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
