import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { Annotation, Command, DeltaChannel, MemorySaver, START, StateGraph, interrupt } from "@langchain/langgraph"
import { StarciteSaver } from "../langgraph.js"
import { Starcite } from "../starcite.js"
import { example, losingLeader, run, user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { dice, numbers, serve, take } from "./server.js"

// A developer's settings must not send the tests' graphs to LangSmith.
for (const name of Object.keys(process.env)) if (/^LANG(SMITH|CHAIN)_/.test(name)) delete process.env[name]

const { server, sign } = await serveWithTokens({ after })
const token = sign(3600)
const backend = new Starcite(server.url, { token })
const at = (checkpoint_id, checkpoint_ns = "") => ({ configurable: { thread_id: "thread", checkpoint_ns, checkpoint_id } })
const padded = n => String(n).padStart(2, "0")

/** Stores a checkpoint in which each value is its own version. */
function put(saver, id, parentId, values, changed) {
  const checkpoint = { v: 4, id, ts: "", channel_values: values, channel_versions: values, versions_seen: {} }
  return saver.put(at(parentId), checkpoint, { parents: { "": id } }, Object.fromEntries(changed.map(name => [name, values[name]])))
}

/** A saver whose requests pass `before` first. */
function watched(prefix, before) {
  const watching = async (address, init) => (await before(new URL(address)), fetch(address, init))
  return new StarciteSaver(new Starcite(server.url, { token, fetch: watching }), { prefix })
}

/** Runs a graph through parallel nodes, a subgraph, interrupts and branches. Returns all that a program sees. */
async function converse(checkpointer) {
  const ask = new StateGraph(Annotation.Root({ answer: Annotation }))
    .addNode("ask", () => ({ answer: interrupt("Sure?") }))
    .addEdge(START, "ask")
    .compile()
  const steps = Annotation({ reducer: (old, added) => [...old, ...added], default: () => [] })
  const notes = () => new DeltaChannel((old, updates) => [...old, ...updates.flat()], { snapshotFrequency: 3 })
  const graph = new StateGraph(Annotation.Root({ steps, notes }))
    .addNode("left", state => ({ steps: ["left"], notes: [state.steps.length] }))
    .addNode("right", async () => ({ steps: [(await ask.invoke({ answer: "" })).answer] }))
    .addEdge(START, "left")
    .addEdge(START, "right")
    .compile({ checkpointer })
  const [thread, seen] = [{ configurable: { thread_id: "thread" } }, []]
  for (const [turn, durability] of ["async", "sync", "exit"].entries()) {
    await graph.invoke({ steps: [`turn ${turn}`] }, { ...thread, durability })
    seen.push((await graph.getState(thread)).next)
    seen.push(await graph.invoke(new Command({ resume: `yes ${turn}` }), { ...thread, durability }))
  }
  const history = await take(graph.getStateHistory(thread))
  for (const { config } of [history[2], history.at(-1)]) {
    const { values, next } = await graph.getState(await graph.updateState(config, null, "__copy__"))
    seen.push(values, next)
  }
  for (const name of ["one", "other"]) await graph.updateState(history[2].config, { steps: [name] }, "left")
  return [...seen, ...(await take(graph.getStateHistory(thread))).map(({ values, next }) => [values, next])]
}

test("the public suite passes with a token", async () => {
  const cwd = fileURLToPath(new URL("..", import.meta.url))
  const options = ["--globals", "--no-cache", "--testTimeout=0", "--hookTimeout=0", "--reporter=json"]
  const command = ["node_modules/vitest/vitest.mjs", "run", "langgraph.spec.js", "--dir=test", ...options]
  const env = { ...process.env, SUITE_URL: server.url, SUITE_TOKEN: token }
  const { stdout, stderr } = await promisify(execFile)(process.execPath, command, { cwd, env, maxBuffer: Infinity }).catch(error => error)
  assert.ok(stdout, stderr)
  const { success, testResults, numPassedTests, numTotalTests } = JSON.parse(stdout)
  const failures = testResults.flatMap(file => [file.message, ...file.assertionResults.flatMap(one => one.failureMessages)])
  assert.ok(success, failures.join("\n"))
  assert.equal(numPassedTests, numTotalTests)
})

test("a graph behaves as in memory although the leader is killed", async context => {
  assert.deepEqual(await converse(new StarciteSaver(await losingLeader(context, 12))), await converse(new MemorySaver()))
})

test("a user lists and deletes only their own threads", async () => {
  const [prefix, users] = [randomUUID(), await Promise.all(["ann", "bob"].map(id => user(backend, server.url, id)))]
  const [own, other] = users.map(starcite => new StarciteSaver(starcite, { prefix, ttlSeconds: 3600 }))
  await converse(own)
  const ids = (await take(own.list({}))).map(({ checkpoint }) => checkpoint.id)
  assert.deepEqual(ids, ids.toSorted().reverse())
  assert.deepEqual(await take(other.list({})), [])
  await assert.rejects(other.deleteThread("thread"), { code: "forbidden_session" })
  const sessions = () => take(backend.list({ metadata: { store: prefix } }))
  assert.deepEqual((await sessions()).map(session => "expires_at" in session), [true, true, true, true])
  await own.deleteThread("thread")
  assert.deepEqual(await sessions(), [])
})

test("events in any order read as in memory", async () => {
  const [savers, choose] = [[new StarciteSaver(backend, { prefix: randomUUID() }), new MemorySaver()], dice(7)]
  const compare = async read => assert.deepEqual(...(await Promise.all(savers.map(read))))
  // Each call comes up to ten checkpoints early or late.
  const calls = numbers(30).flatMap(n => ["put", "a", "__error__"].map(kind => [n + choose(numbers(10)), padded(n), kind]))
  calls.sort(([one], [other]) => one - other)
  for (const [n, [, id, kind]] of [...calls, ...numbers(10).map(() => choose(calls))].entries()) {
    const task = choose(["x", "y"])
    for (const saver of savers) await (kind === "put" ? put(saver, id, undefined, { a: n }, ["a"]) : saver.putWrites(at(id), [[kind, n]], task))
    await compare(saver => saver.getTuple(at()))
    await compare(saver => saver.getTuple(at(id)))
  }
  await compare(saver => take(saver.list(at())))
  const filtered = await take(savers[0].list(at(), { filter: { parents: { "": "07" } } }))
  assert.deepEqual(filtered.map(({ checkpoint }) => checkpoint.id), ["07"])
})

test("the newest checkpoint takes three small reads", async () => {
  const counts = []
  const saver = watched(randomUUID(), ({ searchParams }) => counts.push(searchParams.get("last") ?? searchParams.get("limit")))
  for (const n of numbers(30)) {
    await saver.putWrites(at(padded(n + 1)), [["step", n + 1]], "task")
    await put(saver, padded(n + 1), padded(n), { old: "kept", step: n + 1 }, ["step"])
  }
  counts.length = 0
  const { checkpoint, pendingWrites } = await saver.getTuple(at())
  assert.equal(await saver.getTuple(at(undefined, "new subgraph")), undefined)
  assert.deepEqual([checkpoint.channel_values, pendingWrites], [{ old: "kept", step: 30 }, [["task", "step", 30]]])
  assert.deepEqual(counts, ["4", "1", "1", "4"])
})

for (const isRecreated of [false, true]) {
  test(`a checkpoint is whole after a concurrent deletion${isRecreated ? " and write" : ""}`, async () => {
    const prefix = randomUUID()
    const other = new StarciteSaver(backend, { prefix })
    await put(other, "1", undefined, { a: "kept" }, ["a"])
    let appends = 0
    const saver = watched(prefix, async ({ pathname }) => {
      if (!pathname.endsWith("/append") || appends++ !== 0) return
      await other.deleteThread("thread")
      if (isRecreated) await other.putWrites(at("2"), [["a", 1]], "task")
    })
    await put(saver, "2", "1", { a: "kept" }, [])
    assert.deepEqual((await take(other.list(at()))).map(({ checkpoint }) => checkpoint.channel_values), [{ a: "kept" }])
  })
}

test("the example of the guide continues its thread", async context => {
  const open = await serve(context)
  await open.ready()
  const program = await example("langgraph.md", open.url)
  assert.deepEqual([await run(program), await run(program)], ["Message 1\n", "Message 3\n"])
})
