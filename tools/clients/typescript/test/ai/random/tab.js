// A user in a tab, with the AI SDK's `Chat`. The tab records what the user did and could see.
import { setTimeout as pause } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import { isToolUIPart } from "ai"
import { StarciteChatTransport } from "../../../src/ai/index.js"
import { Starcite } from "../../../starcite.js"
import { CALLS } from "./backend.js"

export const textOf = ({ parts }) => parts[0].text
export const callsOf = message => message?.parts.filter(isToolUIPart) ?? []
/** A call that begins to need an approval is something new to see. */
export const keyOf = ({ toolCallId, approval }) => `${toolCallId}${approval ? " approval" : ""}`

/** Each name is as likely as it is frequent. */
const ACTIONS = Object.entries({
  send: 8,
  respond: 5,
  retry: 4,
  stop: 3,
  edit: 1,
  cut: 1,
  regenerate: 1,
  remove: 1,
  resume: 1,
  loseRoute: 1,
  switchChat: 2,
  reload: 1,
}).flatMap(([name, weight]) => Array(weight).fill(name))

export class Tab {
  /** Undefined while the user looks at another chat. */
  chat
  /** Identifies the time between two reloads. */
  page
  #scenario
  #client
  #helpers
  #disconnect

  constructor(scenario, name) {
    this.#scenario = scenario
    this.name = name
    this.#load()
  }

  /** Does one thing that the page offers at this moment. */
  act() {
    if (!this.chat) return this.show()
    while (this[this.#scenario.choose(ACTIONS)]() === false);
  }

  /** The shown messages that have this status. */
  withStatus(status) {
    const { details } = this.transport.getState()
    return this.chat.messages.filter(({ id }) => details[id]?.status === status)
  }

  /** Mounts the chat, as `useChat` and `useStoredChat` do. */
  show() {
    if (this.chat) return
    this.#note("opens the chat")
    const { transport } = this
    const chat = new Chat({
      id: transport.id,
      transport: { sendMessages: options => this.#sendMessages(transport, options) },
      sendAutomaticallyWhen: transport.shouldContinue,
      onToolCall: ({ toolCall }) => void this.#runTool(chat, toolCall),
      onError: error => this.#note(`shows the error ${error.code ?? error.message}`),
    })
    this.chat = chat
    this.#helpers = {
      sendMessage: chat.sendMessage,
      setMessages: update => void (chat.messages = update(chat.messages)),
      get messages() {
        return chat.messages
      },
    }
    this.#disconnect = transport.connect(this.#helpers)
    chat["~registerMessagesCallback"](() => setImmediate(() => this.#render(chat)))
  }

  close() {
    this.#unmount()
    this.#client.close()
  }

  send() {
    const text = this.#type({ isEdit: false })
    void this.chat.sendMessage({ text }, this.#begin("send", text))
  }

  edit() {
    const message = this.#pick(this.withStatus("done").filter(({ role }) => role === "user"))
    if (!message) return false
    this.#noteCut(message)
    const text = this.#type({ isEdit: true })
    const options = this.#begin("edit", `${textOf(message)} to ${text}`)
    void this.chat.sendMessage({ text, messageId: message.id }, options)
  }

  /** Edits as assistant-ui does. */
  cut() {
    const message = this.#pick(this.withStatus("done").filter(({ role }) => role === "user"))
    if (!message) return false
    this.#noteCut(message)
    const text = this.#type({ isEdit: true })
    const options = this.#begin("edit", `${textOf(message)} to ${text}, by a cut`)
    options.body.action.cutId = message.id
    this.#helpers.setMessages(shown => shown.slice(0, shown.indexOf(message)))
    void this.chat.sendMessage({ text }, options)
  }

  regenerate() {
    const answers = ["done", "stopped", "failed"].flatMap(status => this.withStatus(status))
    const message = this.#pick(answers.filter(({ role }) => role === "assistant"))
    if (!message) return false
    this.#noteCut(message)
    void this.chat.regenerate({ messageId: message.id, ...this.#begin("regenerate", message.id) })
  }

  retry() {
    const message = this.#pick(this.withStatus("unsent"))
    if (!message) return false
    const typed = this.#scenario.typed.get(textOf(message))
    typed.isRetried = true
    if (typed.isEdit) this.#noteCut(message, { keepsFirst: true })
    const options = this.#begin(typed.isEdit ? "edit" : "retry", `retry of ${typed.text}`)
    void this.chat.regenerate({ messageId: message.id, ...options })
  }

  /** Approves or denies a call, or runs a tool that no page has run. */
  respond() {
    const answer = this.chat.messages.findLast(({ role }) => role === "assistant")
    const call = this.#pick(callsOf(answer).filter(({ state }) => state === "approval-requested"))
    const waiting = callsOf(answer).find(({ state }) => state === "input-available")
    if (!call && waiting?.type !== "tool-locate") return false
    if (!call) return this.#addOutput(this.chat, waiting.toolCallId)

    const approved = this.#scenario.choose([true, true, false])
    this.#noteResponse(call.toolCallId, approved ? "approve" : "deny")
    void this.chat.addToolApprovalResponse({ id: call.approval.id, approved })
  }

  /** Continues the answer by `sendMessage()`. */
  resume() {
    if (this.#isBusy || this.chat.lastMessage?.role !== "assistant") return false
    const isOpen = ({ state }) => ["approval-requested", "input-available"].includes(state)
    if (callsOf(this.chat.lastMessage).some(isOpen)) return false
    void this.chat.sendMessage(undefined, this.#begin("continue", this.chat.lastMessage.id))
  }

  stop() {
    if (!this.#isBusy) return false
    const { queued } = this.transport.getState()
    const awaitedIds = [...this.page.calls]
      .map(({ id }) => id)
      .filter(id => !queued.some(message => message.id === id))
    this.page.stops.push({ pressedAt: this.#note("presses Stop"), awaitedIds })
    void this.chat.stop()
  }

  /** Takes back a queued or an unsent message. */
  remove() {
    const { queued } = this.transport.getState()
    const message = this.#pick([...queued, ...this.withStatus("unsent")])
    if (!message) return false
    this.#note(`removes ${textOf(message)}`)
    this.#scenario.typed.get(textOf(message)).takenBy = "a removal"
    if (this.transport.unqueue(message.id)) return
    this.#helpers.setMessages(shown => shown.filter(({ id }) => id !== message.id))
    this.#render(this.chat)
  }

  /** The next posts fail, so that several messages become unsent. */
  loseRoute() {
    this.#note("loses the route")
    this.page.failingPosts = 3
    for (let count = 0; count < 2; count++) this.send()
  }

  switchChat() {
    this.#note("looks at another chat")
    this.#unmount()
  }

  reload() {
    this.#note("reloads")
    for (const typed of this.#scenario.typed.values()) {
      if (typed.page === this.page) typed.takenBy ??= "a reload"
    }
    this.close()
    this.#load()
  }

  get #isBusy() {
    return ["submitted", "streaming"].includes(this.chat.status)
  }

  #load() {
    const scenario = this.#scenario
    const page = (this.page = { failingPosts: 0, stops: [], calls: new Set() })
    this.#client = new Starcite(scenario.url, {
      fetch: (url, init) => this.#fetch(page, url, init),
    })
    this.transport = new StarciteChatTransport(this.#client, scenario.id, {
      queue: scenario.usesQueue,
      pageSize: 200,
      fetch: (_, init) => scenario.backend.fetch({ name: this.name, page }, init),
    })
    this.show()
  }

  /** React runs the effect of `useStoredChat` after each render. */
  #render(chat) {
    if (this.chat === chat) this.transport.connect(this.#helpers)
  }

  #unmount() {
    this.#disconnect()
    void this.chat?.stop()
    this.chat = undefined
  }

  /** Records which calls of the AI SDK have no answer yet. */
  async #sendMessages(transport, options) {
    const { calls } = this.page
    const ids = [options.messages.at(-1)?.id, options.messageId, options.body?.action?.cutId]
    // The AI SDK names the last message when it continues an answer, even if that one is unsent.
    if (options.trigger === "submit-message") {
      const { details } = transport.getState()
      ids.push(options.messages.findLast(({ id }) => details[id]?.status !== "unsent")?.id)
    }
    const entries = ids.map(id => ({ id }))
    for (const entry of entries) calls.add(entry)
    try {
      return await transport.sendMessages(options)
    } finally {
      for (const entry of entries) calls.delete(entry)
    }
  }

  /** The network to Starcite. It loses and delays requests, and stalls and cuts streams. */
  async #fetch(page, url, init) {
    const scenario = this.#scenario
    await scenario.delay()
    if (scenario.isFault()) throw new TypeError("Failed to fetch")
    const stopped = /\/runs\/(\w+)\/stop/.exec(url)?.[1]
    if (stopped) this.#checkStop(page, scenario.backend.runs.get(Number(stopped)))

    const response = await fetch(url, init)
    if (!url.includes("/tail") || !response.ok) return response
    const transform = async (bytes, out) => {
      if (scenario.isFault()) await scenario.delay()
      if (scenario.isFault() && scenario.isFault()) out.error(new TypeError("network error"))
      else out.enqueue(bytes)
    }
    return new Response(response.body.pipeThrough(new TransformStream({ transform })), response)
  }

  /** Stop ends only a run that had begun, or the run of a request that the page was waiting for. */
  #checkStop(page, run) {
    this.#note(`stops the run for ${run?.action?.kind} ${run?.action?.id}`)
    const isIntended = ({ pressedAt, awaitedIds }) =>
      run.beganAt < pressedAt || awaitedIds.includes(run.body.messages.at(-1)?.id)
    if (run && !page.stops.some(isIntended)) {
      this.#scenario.violations.push(`${this.name} has stopped a run that began after its Stop`)
    }
  }

  async #runTool(chat, { toolName, toolCallId }) {
    if (toolName !== "locate") return
    await pause(this.#scenario.choose([0, 30, 150]))
    if (this.chat === chat) this.#addOutput(chat, toolCallId)
  }

  #addOutput(chat, toolCallId) {
    this.#noteResponse(toolCallId, "output")
    void chat.addToolOutput({ toolCallId, output: "Oslo" })
  }

  #noteResponse(toolCallId, response) {
    const { responses } = this.#scenario
    responses.set(toolCallId, [...(responses.get(toolCallId) ?? []), response])
    this.#note(`responds to ${toolCallId}: ${response}`)
  }

  #type({ isEdit }) {
    const { typed, choose } = this.#scenario
    const text = `${this.name}${typed.size} ${choose(["talk", "book", ...Object.keys(CALLS)])}`
    const seenCalls = this.chat.messages.flatMap(callsOf).map(keyOf)
    typed.set(text, { text, isEdit, seenCalls, page: this.page, number: typed.size })
    return text
  }

  /** An edit or a regeneration takes the messages that the page shows from this one on. */
  #noteCut(first, { keepsFirst } = {}) {
    const { messages } = this.chat
    for (const message of messages.slice(messages.indexOf(first) + (keepsFirst ? 1 : 0))) {
      const typed = message.role === "user" && this.#scenario.typed.get(textOf(message))
      if (typed && typed.page === this.page) typed.takenBy ??= "an edit or a regeneration"
    }
  }

  /** The options with which the requests of an action name it. */
  #begin(kind, text) {
    return { body: { action: { kind, id: this.#note(`does ${kind}: ${text}`) } } }
  }

  #pick(list) {
    return list.length > 0 ? this.#scenario.choose(list) : undefined
  }

  #note(text) {
    return this.#scenario.note(`${this.name} ${text}`)
  }
}
