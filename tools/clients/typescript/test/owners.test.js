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
import { serve, take } from "./server.js"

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

const [ann, bob] = ["ann", "bob"].map(id => ({ type: "user", id }))
const WRONG_OWNER = { code: "wrong_owner", status: 403 }

test("`open` refuses the chat of another owner", async t => {
  const { id } = await backend.create({ owner: ann })
  await backend.open(id, { owner: ann })
  await backend.open(id, { owner: bob, acceptedOwners: [ann] })
  for (const owner of [bob, { ...ann, type: "agent" }]) {
    await assert.rejects(backend.open(id, { owner }), WRONG_OWNER)
  }
  await assert.rejects(backend.open((await backend.create()).id, { owner: ann }), WRONG_OWNER)
  const blind = new Starcite(server.url, { token: sign(3600, { scopes: ["session:create"] }) })
  await assert.rejects(blind.open(id, { owner: ann }), { code: "forbidden_scope" })

  const local = await serve(t)
  await local.ready()
  for (const owner of [ann, bob]) await new Starcite(local.url).open("chat", { owner })
})

test("a lost response does not make another owner's empty chat ours", async () => {
  const { id } = await backend.create({ owner: ann })
  let requests = 0
  const failing = (url, init) => (requests++ ? fetch(url, init) : Promise.reject(new Error("lost")))
  const starcite = new Starcite(server.url, { token: sign(3600), fetch: failing })
  await assert.rejects(starcite.open(id, { owner: bob }), WRONG_OWNER)
})

test("a missing value neither gives a chat to the backend nor widens a token", async () => {
  const chat = await backend.create()
  for (const owner of [undefined, null, { type: "user" }]) {
    const calls = [
      backend.create({ owner }),
      backend.open(chat.id, { owner }),
      chat.fork({ owner }),
    ]
    await Promise.all(calls.map(call => assert.rejects(call, { code: "invalid_session" })))
  }
  await assert.rejects(backend.open(chat.id, { acceptedOwners: [ann] }), /needs an `owner`/)
  const wanted = { principal: { ...ann, tenant_id: "acme" }, scopes: ["session:read"] }
  for (const sessionIds of [undefined, null, [], [undefined]]) {
    await assert.rejects(backend.issueToken({ ...wanted, sessionIds }), {
      code: "invalid_issue_request",
    })
  }
})

test("a list by owner has no other sessions", async () => {
  const owner = { type: "user", id: "idp:7" }
  const chat = await backend.create({ owner })
  await backend.create({ owner: { ...owner, type: "agent" } })
  const listed = async owner => (await take(backend.list({ owner }))).map(({ id }) => id)
  assert.deepEqual(await listed(owner), [chat.id])
  assert.deepEqual(await listed({ ...owner, tenant_id: "other" }), [])
  for (const bad of [undefined, null, "user:ann", { type: "user" }, { type: "user", id: "" }]) {
    await assert.rejects(listed(bad), { code: "invalid_list_query" })
  }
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

/** The other calls of each store that name a chat. */
const READS = {
  claude(sessionId, options) {
    const [store, key] = [createSessionStore(backend, options), { projectKey: "p", sessionId }]
    return [store.load(key), store.delete(key)]
  },
  langgraph(thread_id, options) {
    const saver = new StarciteSaver(backend, options)
    const config = { configurable: { thread_id, checkpoint_ns: "subgraph" } }
    const history = saver.getDeltaChannelHistory({ config, channels: ["channel"] })
    return [saver.getTuple(config), take(saver.list(config)), history]
  },
  mcp: (id, options) => [createEventStore(backend, id, options).replayEventsAfter(`${id}/0/1`, {})],
  resumable(id, options) {
    const streams = createResumableStreamContext(backend, options)
    const anew = streams.createNewResumableStream(id, () => ReadableStream.from([]))
    return [streams.hasExistingStream(id), streams.resumeExistingStream(id), anew]
  },
  assistant(id, options) {
    const store = createResumableStreamStore(backend, options)
    const { signal } = new AbortController()
    return [store.status(id), take(store.read(id, "", signal)), store.delete(id)]
  },
}

test("a store lists only its owner's chats", async () => {
  const options = { prefix: "listed", owner: ann }
  const checkpoint = { v: 4, id: "1", channel_values: {}, channel_versions: {} }
  for (const owner of [ann, bob]) {
    await STORES.claude(owner.id, { ...options, owner })
    const saver = new StarciteSaver(backend, { prefix: "threads", owner })
    await saver.put({ configurable: { thread_id: owner.id } }, checkpoint, {}, {})
  }
  for (const [owners, ids] of [
    [{ owner: ann }, ["ann"]],
    [{ owner: () => bob }, ["bob"]],
    [{ owner: ann, acceptedOwners: [bob] }, ["ann", "bob"]],
  ]) {
    const store = createSessionStore(backend, { ...options, ...owners })
    assert.deepEqual(
      (await store.listSessions("p")).map(({ sessionId }) => sessionId),
      ids,
    )
    const tuples = await take(new StarciteSaver(backend, { prefix: "threads", ...owners }).list({}))
    assert.deepEqual(tuples.map(({ config }) => config.configurable.thread_id).sort(), ids)
  }
  const saver = new StarciteSaver(backend, { prefix: "threads", owner: ann })
  await assert.rejects(saver.deleteThread("bob"), WRONG_OWNER)
})

for (const [name, write] of Object.entries(STORES)) {
  test(`the store for ${name} refuses the chat of another owner`, async () => {
    await write("private", { owner: ann })
    for (const owner of [bob, async () => bob]) {
      const calls = [write("private", { owner }), ...READS[name]("private", { owner })]
      await Promise.all(calls.map(call => assert.rejects(call, WRONG_OWNER)))
    }
    await assert.rejects(async () => write("private", { owner: undefined }), TypeError)
    await write("team", { owner: bob })
    const [read, ...others] = READS[name]("team", { owner: ann, acceptedOwners: [bob] })
    await Promise.all([read, Promise.allSettled(others)])
  })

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
