// A chat whose model writes what the test tells it to, and what tests read from it.
import { loadMessages } from "../../src/ai/index.js"
import { eventually } from "./browser.js"
import { idle, openPage, route, textsOf, words } from "./pages.js"

/** `routeOptions` are those of `respond`. */
export async function scripted(context, starcite, routeOptions) {
  const session = await starcite.create()
  const calls = []
  let isOver = false
  function generate({ messages, body }) {
    // A queued message can follow the last stop, and an open answer would keep the process alive.
    if (isOver) return ReadableStream.from([])
    const start = out => void calls.push({ out, body, asked: textsOf({ messages }) })
    return new ReadableStream({ start })
  }
  const call = async index => (await eventually(() => index < calls.length), calls[index])
  async function write(index, ...chunks) {
    const { out } = await call(index)
    for (const chunk of chunks) out.enqueue(chunk)
    return out
  }
  const send = route(starcite, generate, { onError() {}, ...routeOptions })
  context.after(async () => {
    isOver = true
    await session.stop()
    await idle(session)
  })
  return {
    session,
    calls,
    call,
    write,
    send,
    finish: async (index, text) => (await write(index, ...words(text))).close(),
    open: (options, fetch = send) => openPage(context, starcite, session.id, fetch, options),
  }
}

export const [START, DELTA, END] = words("a")
export const queuedTexts = page => textsOf({ messages: page.getState().queued })
export const storedTexts = async session => textsOf(await loadMessages(session))

export async function endsOf(session) {
  const { events } = await session.events({ types: ["run.ended"] })
  return events.map(({ payload }) => payload.status)
}
