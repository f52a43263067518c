// Pages without a browser: the AI SDK's `Chat` with the transport, and the route as its `fetch`.
import { readFile } from "node:fs/promises"
import { join } from "node:path"
import { Chat } from "@ai-sdk/react"
import { convertToModelMessages, isStepCount, streamText } from "ai"
import { StarciteChatTransport, respond } from "../../src/ai/index.js"
import { guides } from "../frameworks.js"
import { eventually } from "./browser.js"

export const textsOf = ({ messages }) =>
  messages.map(({ parts }) => parts.map(part => part.text ?? part.state ?? "").join(""))
export const shows = (chat, ...expected) =>
  eventually(() => [chat.status, ...textsOf(chat)], expected)

/** The application's function for a `Script`. */
export const generateWith =
  ({ model, tools }) =>
  async ({ messages, abortSignal }) => {
    const settings = {
      model,
      tools,
      toolApproval: { book: "user-approval" },
      stopWhen: isStepCount(5),
    }
    return streamText({
      ...settings,
      messages: await convertToModelMessages(messages),
      abortSignal,
      onError() {},
    })
  }

export const route = (starcite, generate, options) => (_, init) =>
  respond(starcite, new Request("http://app/", init), generate, options)

/** A page that has loaded its chat, and leaves it after the test. `settings` are the transport's. */
export function openPage(test, starcite, id, fetch, { settings, ...options } = {}) {
  return mount(test, new StarciteChatTransport(starcite, id, { fetch, ...settings }), options)
}

/** A page for a transport that may have had another. With `continues`, it has the recipe for tools. */
export async function mount(test, transport, { continues, ...options } = {}) {
  const sendAutomaticallyWhen = continues ? transport.shouldContinue : undefined
  const chat = new Chat({ id: transport.id, transport, sendAutomaticallyWhen, ...options })
  const setMessages = update => void (chat.messages = update(chat.messages))
  const leave = transport.connect({ setMessages, sendMessage: chat.sendMessage })
  test.after(() => (leave(), chat.stop()))
  await eventually(() => transport.getState().isLoaded)
  return Object.assign(chat, {
    leave,
    storedChat: transport,
    unqueue: id => transport.unqueue(id),
    getState: transport.getState,
    ask: text => chat.sendMessage({ text }),
  })
}

/** The first block of the guide or its reference that has the text. */
export async function guideCode(text) {
  const pages = ["use-chat.md", "../reference/use-chat.md"].map(page =>
    readFile(join(guides, page), "utf8"),
  )
  const guide = (await Promise.all(pages)).join("")
  return Array.from(guide.matchAll(/^```\w+\n(.*?)^```/gms), ([, code]) => code).find(code =>
    code.includes(text),
  )
}

/** Runs the block of the guide that makes this declaration, and returns the declared value. */
export async function fromGuide(declaration, scope = {}) {
  const body = `return (async () => { ${await guideCode(declaration)}; return ${declaration.split(" ")[1]} })()`
  return new Function(...Object.keys(scope), body)(...Object.values(scope))
}

export const words = (...deltas) => [
  { type: "text-start", id: "t" },
  ...deltas.map(delta => ({ type: "text-delta", id: "t", delta })),
  { type: "text-end", id: "t" },
]

/** A stream that ignores a stop, and never ends. */
export const hanging = chunks =>
  new ReadableStream({ start: out => chunks.forEach(chunk => out.enqueue(chunk)) })
export const idle = session => eventually(async () => !(await session.get()).run)
