// What a backend does to its users' chats: creating them for an owner, and removing metadata.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { createResumableStreamStore } from "../src/stores/assistant-ui.js"
import { createSessionStore } from "../src/stores/claude-agent-sdk.js"
import { StarciteSaver } from "../src/stores/langgraph.js"
import { createEventStore } from "../src/stores/mcp.js"
import { createResumableStreamContext } from "../src/stores/resumable-stream.js"
import { Starcite } from "../starcite.js"
import { example, run, user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { take } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })

test("a backend creates chats and forks that belong to a user", async () => {
  const owner = { type: "user", id: "ann" }
  const scopes = ["session:create", "session:read", "session:append"]
  const { token } = await backend.issueToken({ principal: { ...owner, tenant_id: "acme" }, scopes })
  const user = new Starcite(server.url, { token })
  const template = await backend.create()
  const chats = [
    await backend.create({ owner }),
    await backend.open("ann", { owner }),
    await template.fork({ owner }),
  ]
  for (const { id } of chats) assert.equal((await user.session(id).append("message")).seq, 1)
  const ids = sessions => sessions.map(({ id }) => id).sort()
  assert.deepEqual(ids(await take(user.list())), ids(chats))
  await assert.rejects(user.create({ owner }), { code: "forbidden", status: 403 })
})

test("a list by owner has no other sessions, even if the server ignores the filter", async t => {
  const owner = { type: "user", id: "idp:7" }
  const chat = await backend.create({ owner })
  await backend.create({ owner: { ...owner, type: "agent" } })
  const listed = async owner => (await take(backend.list({ owner }))).map(({ id }) => id)
  assert.deepEqual(await listed(owner), [chat.id])
  assert.deepEqual(await listed({ ...owner, tenant_id: "other" }), [])
  for (const bad of [undefined, null, "user:ann", { type: "user" }, { type: "user", id: "" }]) {
    await assert.rejects(listed(bad), { code: "invalid_list_query" })
  }
  const send = fetch
  const { mock } = t.mock.method(globalThis, "fetch", (url, init) =>
    send(String(url).replace("owner=", "unknown="), init),
  )
  assert.deepEqual(await listed(owner), [chat.id])
  assert.match(String(mock.calls[0].arguments[0]), /owner=user%3Aidp%3A7/)
})

/** Each writes the chat with this id through a store. */
const STORES = {
  claude: (id, options) =>
    createSessionStore(backend, options).append({ projectKey: "p", sessionId: id }, [
      { type: "user" },
    ]),
  langgraph(thread_id, options) {
    const configurable = { thread_id, checkpoint_ns: "subgraph", checkpoint_id: "1" }
    return new StarciteSaver(backend, options).putWrites({ configurable }, [["channel", 1]], "task")
  },
  mcp: (id, options) => createEventStore(backend, id, options).storeEvent("1", {}),
  async resumable(id, options) {
    let written
    const streams = createResumableStreamContext(backend, {
      ...options,
      waitUntil: end => (written = end),
    })
    await take(await streams.resumableStream(id, () => ReadableStream.from(["a"])))
    await written
  },
  async assistant(id, options) {
    const store = createResumableStreamStore(backend, options)
    await store.acquire(id)
    await store.finalize(id, "done")
  },
}

for (const [name, write] of Object.entries(STORES)) {
  test(`the store for ${name} gives its chats an owner`, async () => {
    await write("fixed", { owner: { type: "user", id: name } })
    await write(name, { owner: async key => ({ type: "user", id: key.sessionId ?? key }) })
    await assert.rejects(
      write("unknown", { owner() {} }),
      /`owner` returned undefined for .*"unknown"/,
    )
    assert.equal((await take((await user(backend, server.url, name)).list())).length, 2)
  })
}

test("the guide's function gives a thread to its user", async () => {
  const program = (await example("frameworks/owners.mjs", server.url)).replace(
    '"), {',
    `", { token: "${sign(3600)}" }), {`,
  )
  await run(
    `${program}await checkpointer.putWrites({ configurable: { thread_id: "eve/1", checkpoint_id: "1" } }, [], "task")`,
  )
  assert.equal((await take(backend.list({ owner: { type: "user", id: "eve" } }))).length, 1)
})

test("`removeMetadata` removes keys, and `null` is a value", async () => {
  const chat = await backend.create({ metadata: { folderId: "work", pinned: true } })
  const { metadata } = await chat.update({
    removeMetadata: ["folderId"],
    metadata: { pinned: null },
  })
  assert.deepEqual(metadata, { pinned: null })
})
