// The real route behind a network that fails, and a record of why each run began.
import { setTimeout as pause } from "node:timers/promises"
import { convertToModelMessages, isStepCount, isToolUIPart, jsonSchema, streamText } from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { respond } from "../../../src/ai/index.js"
import { Starcite } from "../../../starcite.js"

const inputSchema = jsonSchema({ type: "object" })
const TOOLS = {
  book: { inputSchema, execute: () => "Booked" },
  search: { inputSchema, execute: () => "Nothing" },
  locate: { inputSchema },
}
/** The calls in the first step of an answer, by the question's last word. `search` never ends. */
export const CALLS = {
  talk: [],
  book: ["book"],
  locate: ["locate"],
  travel: ["locate", "book"],
  search: ["search"],
}
const FAULTS = ["request", "gateway", "response", "cut", "repetition"]
const USAGE = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }

export class Backend {
  /** `{ tab, body, action, beganAt }` by the run's number. */
  runs = new Map()
  /** The actions and the responses that have started a run. */
  #usedCauses = new Set()
  #pending = 0
  #callCount = 0
  #scenario

  constructor(scenario) {
    this.#scenario = scenario
    this.isBuffering = scenario.choose([false, false, false, true])
  }

  get isIdle() {
    return this.#pending === 0
  }

  /** The `fetch` of a tab's transport. */
  async fetch(tab, init) {
    const scenario = this.#scenario
    const body = JSON.parse(init.body)
    const name = `${tab.name}'s post ${scenario.note(`${tab.name} posts ${describe(body)}`)}`
    const faults =
      tab.page.failingPosts-- > 0 ? ["request"] : scenario.isFault() ? FAULTS : [undefined]
    const fault = scenario.choose(faults)
    this.#pending++
    try {
      await scenario.delay()
      if (fault === "request") throw new TypeError("Failed to fetch")
      if (fault === "gateway") return new Response("Bad Gateway", { status: 502 })

      // A proxy repeats a request, at once or later, and passes the second response on.
      const first = fault === "repetition" && this.#respond(tab, body, init)
      if (first) await pause(scenario.choose([0, 0, 5, 40, 300]))
      const [response] = await Promise.all([this.#respond(tab, body, init), first])
      scenario.note(`${name} gets ${response.status}`)
      if (this.isBuffering) await response.clone().text()
      await scenario.delay()
      if (fault === "response") throw new TypeError("Failed to fetch")
      if (fault !== "cut") return response
      return new Response(new ReadableStream({ pull: out => out.error(new TypeError()) }), response)
    } finally {
      if (fault) scenario.note(`${name} fails: ${fault}`)
      this.#pending--
    }
  }

  #respond(tab, body, init) {
    const scenario = this.#scenario
    const origin = { tab, body, action: body.action }
    const fetchAsRoute = async (url, request) => {
      const isStart = /\/runs\?/.test(url)
      if (isStart) await scenario.delay()
      const beganAt = isStart && scenario.note(`the route begins a run for ${describe(body)}`)
      const response = await fetch(url, request)
      if (isStart && response.status === 201) {
        this.runs.set((await response.clone().json()).run, { ...origin, beganAt })
        const isNew = ["send", "retry"].includes(body.action?.kind)
        if (isNew && scenario.usesQueue && JSON.parse(request.body).takeover) {
          scenario.violations.push(`${describe(body)} has not waited for the answer`)
        }
      }
      return response
    }
    const starcite = new Starcite(scenario.url, { fetch: fetchAsRoute, streamUploads: false })
    const waitUntil = answering => {
      this.#pending++
      answering.finally(() => this.#pending--)
    }
    return respond(starcite, new Request("http://app/", init), turn => this.#generate(turn), {
      waitUntil,
      onError: error => scenario.violations.push(`the route reports ${error.stack}`),
    })
  }

  async #generate({ messages, body, abortSignal }) {
    this.#useCause(body, messages.at(-1))
    const doStream = async ({ prompt }) => ({ stream: ReadableStream.from(this.#step(prompt)) })
    return streamText({
      model: new MockLanguageModelV4({ doStream }),
      messages: await convertToModelMessages(messages),
      tools: TOOLS,
      toolApproval: { book: "user-approval" },
      stopWhen: isStepCount(2),
      abortSignal,
      onError: ({ error }) => this.#scenario.note(`the model fails: ${error}`),
    })
  }

  /** Each action of a user, and each response to a tool call, starts at most one run. */
  #useCause(body, last) {
    const { responses, violations } = this.#scenario
    const calls = last.parts.filter(isToolUIPart).map(({ toolCallId }) => toolCallId)
    // The AI SDK repeats the body of a request when it continues the answer.
    const causes = [body.action?.id, ...calls.filter(id => responses.has(id))]
    const fresh = causes.filter(cause => cause !== undefined && !this.#usedCauses.has(cause))
    for (const cause of fresh) this.#usedCauses.add(cause)
    if (fresh.length > 0) return
    violations.push(`nothing has caused the run for ${describe(body)}`)
    throw new Error("The page must not go on")
  }

  async *#step(prompt) {
    const scenario = this.#scenario
    const question = prompt.findLast(({ role }) => role === "user").content.at(-1).text
    const kind = question.split(" ").at(-1)
    const names = kind === "search" || prompt.at(-1).role === "user" ? CALLS[kind] : []
    const think = () => pause(scenario.choose([0, 0, 20, 80]))

    await think()
    yield { type: "text-start", id: "t" }
    yield { type: "text-delta", id: "t", delta: `Re ${question}.` }
    await think()
    if (scenario.isFault() && scenario.isFault()) {
      return yield { type: "error", error: "Overloaded" }
    }
    yield { type: "text-end", id: "t" }
    for (const toolName of names) {
      yield { type: "tool-call", toolCallId: `call-${++this.#callCount}`, toolName, input: "{}" }
    }
    await think()
    const finishReason = { unified: names.length > 0 ? "tool-calls" : "stop" }
    yield { type: "finish", finishReason, usage: USAGE }
  }
}

function describe({ action, messages }) {
  const last = messages.at(-1)
  const text = last?.role === "user" ? last.parts[0].text : `a continuation of ${last?.id}`
  return `"${text}" (${action?.kind} ${action?.id})`
}
