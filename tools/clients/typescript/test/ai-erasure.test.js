// `starcite redact --actor` in a chat that several people have written with `useChat`.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { listVersions, loadMessages, updateMessage } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { fromGuide, idle, openPage, route, textsOf, words } from "./ai/pages.js"
import { serveWithTokens } from "./issuer.js"

const { server, sign } = await serveWithTokens({ after })
const token = sign(3600)
const backend = new Starcite(server.url, { token })
const showVersion = await fromGuide("function showVersion")

/** Each answer repeats its question. */
const generate = turn => ReadableStream.from(words(`Re:${textsOf(turn).at(-1)}`))

const ROUTES = {
  "each user's token": (session, name) => {
    const own = sign(3600, { sub: `user:${name}`, session_id: session.id })
    return route(new Starcite(server.url, { token: own }), generate)
  },
  "the backend's token": (_, name) =>
    route(backend, generate, { owner: { type: "user", id: name }, anyOwner: true }),
}

const logOf = async session => JSON.stringify(await session.events({ limit: 1000 }))

for (const [kind, routeOf] of Object.entries(ROUTES)) {
  test(`a person leaves a chat whose route has ${kind}`, async context => {
    async function act(session, name, action) {
      const page = await openPage(context, backend, session.id, routeOf(session, name))
      await action(page)
      await idle(session)
      page.leave()
    }
    const chat = await backend.create()
    await act(chat, "ann", page => page.ask("One"))
    await act(chat, "ann", page => page.regenerate())
    await act(chat, "bob", page => page.ask("Secret"))
    const { messages } = await loadMessages(chat)
    await updateMessage(chat, messages[2].id, { metadata: { note: "Secret" } })
    await act(chat, "ann", page => page.ask("Two"))

    // Each switch back copies the later messages, in Ann's name or the backend's.
    const middle = await chat.fork()
    const [fork, orphan] = [await chat.fork(), await middle.fork()]
    await middle.delete()
    for (const session of [chat, fork, orphan]) {
      for (const by of [-1, 1]) {
        await act(session, "ann", page => showVersion(page.transport, page.messages[1].id, by))
      }
      assert.equal((await logOf(session)).split('"text":"Secret"').length - 1, 2)
    }
    // Bob copies Ann's question, which she must not lose.
    await act(chat, "bob", page => page.regenerate())

    const env = { STARCITE_URL: server.url, STARCITE_TOKEN: token }
    const args = ["redact", chat.id, "--actor", "user:bob"]
    await promisify(execFile)(process.env.STARCITE, args, { env })
    for (const session of [chat, fork, orphan]) {
      assert.doesNotMatch(await logOf(session), /Secret|user:bob/)
      const left = await loadMessages(session)
      assert.deepEqual(textsOf(left).slice(0, 3), ["One", "Re:One", "Two"])
      assert.match(await logOf(session), /"text":"Re:Two"/)
      assert.equal((await listVersions(session, left.messages[1].id)).length, 2)
      await act(session, "ann", page => page.ask("Three"))
      assert.deepEqual(textsOf(await loadMessages(session)).slice(-2), ["Three", "Re:Three"])
    }
  })
}
