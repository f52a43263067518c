// Headless Chromium, controlled by the DevTools protocol over a pipe.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { setTimeout as pause } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { folder } from "../server.js"

const FLAGS = [
  "--headless=new",
  "--remote-debugging-pipe",
  "--no-first-run",
  "--disable-gpu",
  "--disable-dev-shm-usage",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  // All tabs run as if they were in front, and a page that was left closes its connections.
  "--disable-background-timer-throttling",
  "--disable-renderer-backgrounding",
  "--disable-back-forward-cache",
]
const TIMEOUT_MS = 120_000

/** Waits until `read` returns the expected value. */
export async function eventually(read, expected = true, describe = () => undefined) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await pause(25)) {
    const actual = await read()
    if (isDeepStrictEqual(actual, expected)) return
    if (deadline < Date.now()) assert.deepEqual(actual, expected, await describe(actual))
  }
}

/** Starts a browser that ends with the test, and returns a function that opens a tab. */
export async function launch(test) {
  test.after(async () => {
    call("Browser.close").catch(() => {})
    await exited
  })
  // Chromium's sandbox does not work as root.
  const flags = [...FLAGS, ...(process.getuid() === 0 ? ["--no-sandbox"] : [])]
  const stdio = ["ignore", "ignore", "ignore", "pipe", "pipe"]
  const browser = spawn("chromium", [...flags, `--user-data-dir=${await folder(test)}`], { stdio })
  const exited = once(browser, "exit")
  const [input, output] = browser.stdio.slice(3)
  const pending = new Map()
  let [count, partial] = [0, ""]
  output.setEncoding("utf8").on("data", text => {
    const messages = (partial + text).split("\0")
    partial = messages.pop()
    for (const message of messages.map(json => JSON.parse(json))) pending.get(message.id)?.(message)
  })
  function call(method, params = {}, sessionId) {
    input.write(`${JSON.stringify({ id: ++count, method, params, sessionId })}\0`)
    const failed = exited.then(() => assert.fail("Chromium has exited"))
    return Promise.race([new Promise(resolve => pending.set(count, resolve)), failed])
  }
  return async () => {
    const { targetId } = (await call("Target.createTarget", { url: "about:blank" })).result
    const { sessionId } = (await call("Target.attachToTarget", { targetId, flatten: true })).result
    // Otherwise every tab but the newest is hidden, and releases its streams.
    await call("Emulation.setFocusEmulationEnabled", { enabled: true }, sessionId)
    return new Tab((method, params) => call(method, params, sessionId))
  }
}

class Tab {
  #call
  #url

  constructor(call) {
    this.#call = call
  }

  /** Loads a page, and waits until its document has replaced the previous one. */
  async open(url = this.#url) {
    this.#url = url
    await this.run("window.isPrevious = true")
    await this.#call("Page.navigate", { url })
    await this.until("!window.isPrevious && document.readyState === 'complete'")
  }

  /** Runs a script in each later document, before the document's own. */
  async beforeLoad(source) {
    await this.#call("Page.enable")
    await this.#call("Page.addScriptToEvaluateOnNewDocument", { source })
  }

  /** Evaluates an expression, and returns its value as JSON would carry it. */
  async run(code) {
    const expression = `(async () => JSON.stringify(await (${code})))()`
    const { result, error } = await this.#call("Runtime.evaluate", {
      expression,
      awaitPromise: true,
    })
    const failure = error?.message ?? result.exceptionDetails?.exception.description
    if (failure) throw new Error(`${code}: ${failure}`)
    return result.result.value && JSON.parse(result.result.value)
  }

  /** Waits for a value. The expression may throw in the meantime. */
  async until(code, expected = true) {
    const read = () => this.run(code).catch(error => error.message)
    const describe = async actual => {
      const [found, wanted] = [actual, expected].map(value => JSON.stringify(value))
      return `${code} is ${found}, not ${wanted}: ${await this.run("document.body.innerText")}`
    }
    await eventually(read, expected, describe)
  }
}
