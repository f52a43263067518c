import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { readFile, readdir } from "node:fs/promises"
import { join } from "node:path"
import { after, test } from "node:test"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import {
  Annotation,
  Command,
  DeltaChannel,
  MemorySaver,
  START,
  StateGraph,
  emptyCheckpoint,
  interrupt,
} from "@langchain/langgraph"
import { StarciteSaver } from "../src/stores/langgraph.js"
import { Starcite } from "../starcite.js"
import {
  checkTtl,
  example,
  guides,
  losingLeader,
  nested,
  restore,
  run,
  user,
} from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { dice, numbers, serve, take } from "./server.js"

// A developer's settings must not send the tests' graphs to LangSmith.
for (const name of Object.keys(process.env)) {
  if (/^LANG(SMITH|CHAIN)_/.test(name)) delete process.env[name]
}

const { server, sign } = await serveWithTokens({ after })
const token = sign(3600)
const backend = new Starcite(server.url, { token })
const at = (checkpoint_id, checkpoint_ns = "") => ({
  configurable: { thread_id: "thread", checkpoint_ns, checkpoint_id },
})
/** Exceeds a request as Base64. */
const large = "x".repeat(6_000_000)
const thread = { configurable: { thread_id: "thread" } }
const padded = n => String(n).padStart(2, "0")

/** Stores a checkpoint in which each value is its own version. */
function put(saver, id, parentId, values, changed) {
  const checkpoint = {
    v: 4,
    id,
    ts: "",
    channel_values: values,
    channel_versions: values,
    versions_seen: {},
  }
  return saver.put(
    at(parentId),
    checkpoint,
    { parents: { "": id } },
    Object.fromEntries(changed.map(name => [name, values[name]])),
  )
}

/** A saver whose requests pass `before` first. */
function watched(prefix, before) {
  const watching = async (address, init) => (await before(new URL(address)), fetch(address, init))
  return new StarciteSaver(new Starcite(server.url, { token, fetch: watching }), { prefix })
}

const steps = Annotation({ reducer: (old, added) => [...old, ...added], default: () => [] })
const notes = () =>
  new DeltaChannel((old, updates) => [...old, ...updates.flat()], { snapshotFrequency: 3 })
const chat = checkpointer =>
  new StateGraph(Annotation.Root({ steps, notes }))
    .addNode("reply", () => ({ steps: ["reply"] }))
    .addEdge(START, "reply")
    .compile({ checkpointer })

/** Runs a graph through parallel nodes, a subgraph, interrupts and branches. Returns all that a program sees. */
async function converse(checkpointer) {
  const ask = new StateGraph(Annotation.Root({ answer: Annotation }))
    .addNode("ask", () => ({ answer: interrupt("Sure?") }))
    .addEdge(START, "ask")
    .compile()
  const graph = new StateGraph(Annotation.Root({ steps, notes }))
    .addNode("left", state => ({ steps: ["left"], notes: [state.steps.length] }))
    .addNode("right", async () => ({ steps: [(await ask.invoke({ answer: "" })).answer] }))
    .addEdge(START, "left")
    .addEdge(START, "right")
    .compile({ checkpointer })
  const seen = []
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
  for (const name of ["one", "other"]) {
    await graph.updateState(history[2].config, { steps: [name] }, "left")
  }
  return [
    ...seen,
    ...(await take(graph.getStateHistory(thread))).map(({ values, next }) => [values, next]),
  ]
}

test("the public suite passes with a token", async () => {
  const cwd = fileURLToPath(new URL("..", import.meta.url))
  const options = [
    "--globals",
    "--no-cache",
    "--testTimeout=0",
    "--hookTimeout=0",
    "--reporter=json",
  ]
  const command = [
    "node_modules/vitest/vitest.mjs",
    "run",
    "langgraph.spec.js",
    "--dir=test",
    ...options,
  ]
  const env = { ...process.env, SUITE_URL: server.url, SUITE_TOKEN: token }
  const { stdout, stderr } = await promisify(execFile)(process.execPath, command, {
    cwd,
    env,
    maxBuffer: Infinity,
  }).catch(error => error)
  assert.ok(stdout, stderr)
  const { success, testResults, numPassedTests, numTotalTests } = JSON.parse(stdout)
  const failures = testResults.flatMap(file => [
    file.message,
    ...file.assertionResults.flatMap(one => one.failureMessages),
  ])
  assert.ok(success, failures.join("\n"))
  assert.equal(numPassedTests, numTotalTests)
})

test("a graph behaves as in memory although the leader is killed", async context => {
  assert.deepEqual(
    await converse(new StarciteSaver(await losingLeader(context, 12))),
    await converse(new MemorySaver()),
  )
})

test("a user lists and deletes only their own threads", async () => {
  const [prefix, users] = [
    randomUUID(),
    await Promise.all(["ann", "bob"].map(id => user(backend, server.url, id))),
  ]
  const [own, other] = users.map(
    starcite => new StarciteSaver(starcite, { prefix, ttlSeconds: 3600 }),
  )
  await converse(own)
  const ids = (await take(own.list({}))).map(({ checkpoint }) => checkpoint.id)
  assert.deepEqual(ids, ids.toSorted().reverse())
  assert.deepEqual(await take(other.list({})), [])
  await assert.rejects(other.deleteThread("thread"), { code: "forbidden_session" })
  const sessions = () => take(backend.list({ metadata: { store: prefix } }))
  assert.deepEqual(
    (await sessions()).map(session => "expires_at" in session),
    [true, true, true, true],
  )
  await own.deleteThread("thread")
  assert.deepEqual(await sessions(), [])
})

test("events in any order read as in memory", async () => {
  const [savers, choose] = [
    [new StarciteSaver(backend, { prefix: randomUUID() }), new MemorySaver()],
    dice(7),
  ]
  const compare = async read => assert.deepEqual(...(await Promise.all(savers.map(read))))
  // Each call comes up to ten checkpoints early or late.
  const calls = numbers(30).flatMap(n =>
    ["put", "a", "__error__"].map(kind => [n + choose(numbers(10)), padded(n), kind]),
  )
  calls.sort(([one], [other]) => one - other)
  for (const [n, [, id, kind]] of [...calls, ...numbers(10).map(() => choose(calls))].entries()) {
    const task = choose(["x", "y"])
    for (const saver of savers) {
      await (kind === "put"
        ? put(saver, id, undefined, { a: n }, ["a"])
        : saver.putWrites(at(id), [[kind, n]], task))
    }
    await compare(saver => saver.getTuple(at()))
    await compare(saver => saver.getTuple(at(id)))
  }
  await compare(saver => take(saver.list(at())))
  const filtered = await take(savers[0].list(at(), { filter: { parents: { "": "07" } } }))
  assert.deepEqual(
    filtered.map(({ checkpoint }) => checkpoint.id),
    ["07"],
  )
})

test("the newest checkpoint takes three small reads", async () => {
  const counts = []
  const saver = watched(randomUUID(), ({ searchParams }) =>
    counts.push(searchParams.get("last") ?? searchParams.get("limit")),
  )
  for (const n of numbers(30)) {
    await saver.putWrites(at(padded(n + 1)), [["step", n + 1]], "task")
    await put(saver, padded(n + 1), padded(n), { old: "kept", step: n + 1 }, ["step"])
  }
  counts.length = 0
  const { checkpoint, pendingWrites } = await saver.getTuple(at())
  assert.equal(await saver.getTuple(at(undefined, "new subgraph")), undefined)
  assert.deepEqual(
    [checkpoint.channel_values, pendingWrites],
    [{ old: "kept", step: 30 }, [["task", "step", 30]]],
  )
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
    assert.deepEqual(
      (await take(other.list(at()))).map(({ checkpoint }) => checkpoint.channel_values),
      [{ a: "kept" }],
    )
  })
}

test("a thread with three photos takes further turns", async () => {
  const graph = chat(new StarciteSaver(backend, { prefix: randomUUID() }))
  const sent = [...["a", "b", "c"].map(letter => letter.repeat(2_100_000)), "Thanks"]
  for (const note of sent) await graph.invoke({ notes: [note] }, thread)
  assert.deepEqual((await graph.getState(thread)).values.notes, sent)
})

test("only events that exceed a request have parts", async () => {
  const prefix = randomUUID()
  const [saver, session] = [
    new StarciteSaver(backend, { prefix }),
    backend.session(`${prefix}:thread`),
  ]
  const checkpoint = {
    ...emptyCheckpoint(),
    id: "1",
    channel_values: { text: large.slice(10_000), tree: nested(200) },
  }
  await saver.put(at(), checkpoint, {}, { text: 1, tree: 1 })
  assert.equal((await session.get()).last_seq, 2)
  assert.deepEqual((await saver.getTuple(at())).checkpoint, checkpoint)
  await saver.put(at(), { ...emptyCheckpoint(), id: "2" }, { step: 1, large }, {})
  assert.equal((await take(saver.list(at(), { filter: { step: 1 } }), 1))[0].metadata.large, large)
  await session.redact(4)
  await assert.rejects(saver.getTuple(at()), {
    code: "values_missing",
    message: /Event 12 lacks 1 of its parts/,
  })
})

for (const isDeleted of [false, true]) {
  test(`parts are whole after another writer${isDeleted ? " and a deletion" : ""}`, async () => {
    const prefix = randomUUID()
    const other = new StarciteSaver(backend, { prefix })
    await put(other, "1", undefined, {}, [])
    let appends = 0
    const saver = watched(prefix, async ({ pathname }) => {
      if (!pathname.endsWith("/append") || ++appends !== 2) return
      if (isDeleted) await other.deleteThread("thread")
      await put(other, "1", undefined, {}, [])
      await backend.session(`${prefix}:thread`).append("langgraph.part", { id: "other", text: "{" })
    })
    await saver.putWrites(at("1"), [["a", large]], "task")
    assert.deepEqual((await other.getTuple(at())).pendingWrites, [["task", "a", large]])
  })
}

test("writes that arrive during a scan are kept", async () => {
  const prefix = randomUUID()
  const saver = new StarciteSaver(backend, { prefix })
  await put(saver, "1", undefined, {}, [])
  await saver.putWrites(at("2"), [["a", 1]], "a")
  // This page is as if event 2 had arrived during the server's scan.
  const overtaken = (address, init) =>
    fetch(String(address).replace("last=", "before=2&limit="), init)
  await put(
    new StarciteSaver(new Starcite(server.url, { token, fetch: overtaken }), { prefix }),
    "2",
    "1",
    {},
    [],
  )
  for (const task of "bcd") await saver.putWrites(at("2"), [["a", 1]], task)
  assert.deepEqual(
    (await saver.getTuple(at())).pendingWrites.map(([task]) => task),
    [..."abcd"],
  )
})

test("a checkpoint and its writes ignore later changes", async () => {
  const saver = new StarciteSaver(backend, { prefix: randomUUID() })
  const values = { steps: ["planned"], data: Uint8Array.of(1) }
  const [given, checkpoint] = [
    structuredClone(values),
    { ...emptyCheckpoint(), channel_values: values },
  ]
  const calls = [
    saver.put(at("0"), checkpoint, {}, { steps: 1 }),
    saver.putWrites(at(checkpoint.id), Object.entries(values), "task"),
  ]
  values.steps.push("charged")
  values.data.fill(2)
  await Promise.all(calls)
  const stored = await saver.getTuple(at())
  assert.deepEqual(stored.checkpoint.channel_values, given)
  assert.deepEqual(
    stored.pendingWrites.map(write => write.slice(1)),
    Object.entries(given),
  )
})

test("a TTL applies from the next step", async () => {
  for (const step of [
    saver => chat(saver).invoke({ steps: [] }, thread),
    saver => saver.putWrites(at("1"), [["__interrupt__", 1]], "task"),
  ]) {
    const prefix = randomUUID()
    await checkTtl(backend.session(`${prefix}:thread`), ttlSeconds =>
      step(new StarciteSaver(backend, { prefix, ttlSeconds })),
    )
  }
})

test("a TTL yields to a concurrent fixed expiry", async () => {
  const [prefix, expiresAt] = [randomUUID(), "2090-01-01T00:00:00.000000Z"]
  const session = await backend.create({ id: `${prefix}:thread` })
  const racing = async (address, init) => (
    init.method === "PATCH" && (await session.update({ expiresAt })),
    fetch(address, init)
  )
  await put(
    new StarciteSaver(new Starcite(server.url, { token, fetch: racing }), {
      prefix,
      ttlSeconds: 600,
    }),
    "1",
    undefined,
    {},
    [],
  )
  assert.equal((await session.get()).expires_at, expiresAt)
})

test("a refused TTL does not fail the step", async context => {
  const [prefix, warn] = [randomUUID(), context.mock.method(console, "warn", () => {})]
  const session = await (await user(backend, server.url, "ann")).create({ id: `${prefix}:thread` })
  const graph = chat(
    new StarciteSaver(await user(backend, server.url, "ann", ["read", "append"]), {
      prefix,
      ttlSeconds: 600,
    }),
  )
  await graph.invoke({ steps: [] }, thread)
  assert.deepEqual((await graph.getState(thread)).values.steps, ["reply"])
  assert.equal((await session.get()).expires_at, undefined)
  assert.equal(warn.mock.calls.filter(call => /forbidden_scope/.test(call.arguments[0])).length, 1)
})

test("a thread from another saver continues, with either type of version", async () => {
  class StringSaver extends MemorySaver {
    getNextVersion = (current = "0") => `${String(parseInt(current) + 1).padStart(32, "0")}.5`
  }
  for (const old of [new MemorySaver(), new StringSaver()]) {
    const saver = new StarciteSaver(backend, { prefix: randomUUID() })
    await chat(old).invoke({ notes: ["first"] }, thread)
    for (const { parentConfig, checkpoint, metadata, pendingWrites } of (
      await take(old.list(thread))
    ).reverse()) {
      const config = await saver.put(
        parentConfig ?? thread,
        checkpoint,
        metadata,
        checkpoint.channel_versions,
      )
      for (const task of new Set(pendingWrites.map(([id]) => id))) {
        await saver.putWrites(
          config,
          pendingWrites.filter(([id]) => id === task).map(write => write.slice(1)),
          task,
        )
      }
    }
    assert.deepEqual(await chat(saver).invoke({ notes: ["second"] }, thread), {
      steps: ["reply", "reply"],
      notes: ["first", "second"],
    })
    await chat(old).invoke({ notes: ["second"] }, thread)
    assert.deepEqual(await converse(saver), await converse(old))
    assert.throws(() => saver.getNextVersion("9"), /zero-padded counter/)
  }
})

test("with the guide's settings, a long chat is smaller than its copies", async () => {
  assert.match(await example("frameworks/graph.mjs", ""), /{ compress: true }/)
  const prose = (
    await Promise.all((await readdir(guides)).map(page => readFile(join(guides, page), "utf8")))
  ).join("")
  const prefix = randomUUID()
  const graph = chat(new StarciteSaver(backend, { prefix, compress: true }))
  for (const text of [prose, "And then?", "And then?"]) {
    await graph.invoke({ steps: [text] }, thread)
  }
  const page = await backend.session(`${prefix}:thread`).events()
  assert.equal(page.next_cursor, null)
  assert.ok(
    JSON.stringify(page).length < 8 * prose.length,
    "two copies in each turn, and two of the input",
  )
  assert.equal(
    (await chat(new StarciteSaver(backend, { prefix })).getState(thread)).values.steps[0],
    prose,
  )
})

test("a thread of version 0.3.0 continues", async () => {
  const prefix = randomUUID()
  await restore(backend, "langgraph", `${prefix}:thread`)
  const state = await chat(new StarciteSaver(backend, { prefix, compress: true })).invoke(
    { notes: ["new"] },
    thread,
  )
  assert.deepEqual(state, { steps: ["reply", "reply"], notes: ["old", "new"] })
})

test("the example of the guide continues its thread", async context => {
  const open = await serve(context)
  await open.ready()
  const program = await example("frameworks/graph.mjs", open.url)
  assert.deepEqual([await run(program), await run(program)], ["Message 1\n", "Message 3\n"])
})
