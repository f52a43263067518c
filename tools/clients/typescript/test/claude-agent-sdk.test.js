// The SDK's package for TypeScript has no suite. Its store in memory is the reference.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { fileURLToPath } from "node:url"
import { InMemorySessionStore } from "@anthropic-ai/claude-agent-sdk"
import { createSessionStore } from "../src/stores/claude-agent-sdk.js"
import { Starcite } from "../starcite.js"
import { checkTtl, example, losingLeader, nested, restore, run, user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { dice, folder, numbers, serve } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })
const fresh = () => createSessionStore(backend, { prefix: randomUUID(), ttlSeconds: 3600 })
const key = { projectKey: "project", sessionId: "session" }
const entry = members => ({ type: "user", ...members })

test("random operations behave as in the SDK's store in memory", async () => {
  const [stores, choose] = [[fresh(), new InMemorySessionStore()], dice(1)]
  for (const n of numbers(100)) {
    const main = { projectKey: choose(["a", "a:b"]), sessionId: choose(["b", "b:c", "c"]) }
    const one = choose([
      main,
      main,
      { ...main, subpath: "c" },
      { ...main, subpath: "subagents/agent-1" },
    ])
    const entries = choose([
      null,
      [entry({ n })],
      [entry({ n, uuid: `${n}` }), entry({ n })],
      [entry({ n })],
    ])
    const [seen, expected] = await Promise.all(
      stores.map(async store => {
        await (entries ? store.append(one, entries) : store.delete(one))
        const listed = await store.listSessions(main.projectKey)
        assert.ok(listed.every(({ mtime }) => Number.isInteger(mtime) && 1e12 < mtime))
        const names = [
          listed.map(({ sessionId }) => sessionId).sort(),
          (await store.listSubkeys(main)).sort(),
        ]
        return [names, await store.load(one), await store.load(main)]
      }),
    )
    assert.deepEqual(seen, expected)
  }
})

test("a user reaches only their own transcripts", async () => {
  const [prefix, users] = [
    randomUUID(),
    await Promise.all(["ann", "bob"].map(id => user(backend, server.url, id))),
  ]
  const [own, other] = users.map(starcite => createSessionStore(starcite, { prefix }))
  await own.append(key, [])
  assert.equal(await own.load(key), null)
  await own.append(key, [entry({ n: 1 })])
  await own.session(key).fork()
  assert.deepEqual(
    (await own.listSessions("project")).map(({ sessionId }) => sessionId),
    ["session"],
  )
  assert.deepEqual(await other.listSessions("project"), [])
  await assert.rejects(other.load(key), { code: "forbidden_session" })
})

test("a replay repeats only entries without a uuid", async () => {
  const [store, entries, title] = [
    fresh(),
    numbers(1200).map(n => entry({ uuid: `${n}` })),
    entry({ title: "a" }),
  ]
  await store.append(key, [...entries, title])
  await store.append(key, [entry({ uuid: "0", changed: true }), ...entries, title])
  assert.deepEqual(await store.load(key), [...entries, title, title])
  assert.ok((await store.session(key).get()).expires_at)
})

test("an entry can be larger than a request", async () => {
  const [store, entries] = [
    fresh(),
    [entry({ text: "\ud83d" }), entry({ text: `${"語".repeat(2_999_976)}😀` }), entry({ n: 2 })],
  ]
  await store.append(key, entries)
  await store.session(key).append("claude.part", { id: "interrupted", text: "{", is_last: false })
  assert.deepEqual(await store.load(key), entries)
})

test("concurrent calls keep their order", async () => {
  const [store, entries] = [fresh(), numbers(20).map(n => entry({ n }))]
  await Promise.all(entries.map(one => store.append(key, [one])))
  assert.deepEqual(await store.load(key), entries)
})

test("a killed leader loses and doubles nothing", async context => {
  const [store, entries] = [
    createSessionStore(await losingLeader(context, 3)),
    numbers(12).map(n => entry({ n })),
  ]
  for (const n of numbers(6)) await store.append(key, entries.slice(2 * n, 2 * n + 2))
  assert.deepEqual(await store.load(key), entries)
})

test("only an entry that is too deep has parts", async () => {
  const [store, entries] = [fresh(), [60, 61, 500].map(levels => entry({ tree: nested(levels) }))]
  await store.append(key, entries)
  assert.deepEqual(await store.load(key), entries)
  assert.deepEqual(
    (await store.session(key).events()).events.map(({ type }) => type),
    ["claude.entry", "claude.part", "claude.part"],
  )
})

test("the last copy of an entry counts, also after a replay", async () => {
  const links = [
    ["question", null],
    ["summary", null],
    ["question", "summary"],
    ["answer", "question"],
  ]
  const [store, entries] = [fresh(), links.map(([uuid, parentUuid]) => entry({ uuid, parentUuid }))]
  for (const sent of [entries, entries, entries.slice(1, 3)]) {
    await store.append(key, sent)
    assert.deepEqual(await store.load(key), entries.slice(1))
  }
})

test("a TTL applies from the next entry", async () => {
  const prefix = randomUUID()
  const store = ttlSeconds => createSessionStore(backend, { prefix, ttlSeconds })
  await checkTtl(store().session(key), ttlSeconds => store(ttlSeconds).append(key, [entry()]))
})

test("a transcript of version 0.3.0 continues", async () => {
  const store = fresh()
  await restore(backend, "claude", store.session(key).id)
  await store.append(key, [entry({ uuid: "2" })])
  assert.deepEqual(await store.load(key), [
    entry({ uuid: "1", text: "old" }),
    entry({ title: "a" }),
    entry({ uuid: "2" }),
  ])
})

test("the example of the guide resumes a session", async context => {
  const open = await serve(context)
  await open.ready()
  const path = JSON.stringify(fileURLToPath(new URL("claude-code.js", import.meta.url)))
  const written = await example("frameworks/claude-agent.mjs", open.url)
  const program = written.replace("options = {", `options = { pathToClaudeCodeExecutable: ${path},`)
  assert.notEqual(program, written, "the real Claude Code would call a model")
  const env = { CLAUDE_CONFIG_DIR: await folder(context) }
  assert.equal(await run(program, { words: ["One."], env }), "One.\n")
  assert.equal(await run(program, { words: ["Two."], env }), "One. Two.\n")
})
