import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Starcite } from "../starcite.js"
import { cluster, network, numbers, take, texts } from "./server.js"

test("the leader of a cluster is killed while a session is written to and read from", async context => {
  const { nodes, leader } = await cluster(context)

  // One client keeps its node, which is not the leader. The other has a balancer before it, and loses its node.
  const first = await leader()
  const others = nodes.filter(node => node !== first)
  const net = await network(context, first.port)
  const chat = await new Starcite(net.url).create()
  const reader = new Starcite(others[0].url).session(chat.id)

  const tokens = numbers(300).map(n => `${n} `)
  const model = async function* () {
    for (const [n, token] of tokens.entries()) {
      if (n === 100) {
        net.ports = others.map(({ port }) => port)
        first.kill()
      }
      await pause(5)
      yield token
    }
  }
  const reading = [chat, reader].map(session => take(session.follow({ types: ["token"] }), 300))
  const running = chat.run(run => run.pipe(model()))
  const notes = []
  for (const n of numbers(100)) {
    notes.push(reader.append("note", { text: n }))
    await pause(10)
  }
  await Promise.all(notes)
  assert.equal(await running, tokens.join(""))
  for (const read of reading) assert.deepEqual(texts(await read), tokens)
  assert.deepEqual(texts(await take(reader.follow({ types: ["note"] }), 100)), numbers(100))
  assert.equal(
    (await reader.events({ last: 1, types: ["run.ended"] })).events[0].payload.status,
    "done",
  )
})
