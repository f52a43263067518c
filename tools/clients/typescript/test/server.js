// Real servers in temporary folders, and a network between them and the client that fails when told to.
import { spawn } from "node:child_process"
import { randomInt } from "node:crypto"
import { createSocket } from "node:dgram"
import { once } from "node:events"
import { mkdtemp, rm } from "node:fs/promises"
import { connect, createServer } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { setTimeout as pause } from "node:timers/promises"

const program = process.env.STARCITE
if (!program) {
  throw new Error(
    "Name the server's program in the environment variable STARCITE, such as STARCITE=../../../target/debug/starcite",
  )
}

/** A server of its own, which ends with the test. */
export async function serve(test, { env = {}, binary = program } = {}) {
  const port = await freePort()
  const server = { port, url: `http://127.0.0.1:${port}` }
  server.start = async () => {
    const settings = {
      STARCITE_AUTH_MODE: "none",
      STARCITE_BIND: "127.0.0.1",
      STARCITE_CORES: 1,
      STARCITE_NUM_GROUPS: 8,
      ...env,
    }
    const where = { PORT: port, STARCITE_DATA_DIR: dir }
    const stdio = ["ignore", "ignore", "pipe"]
    const child = (server.process = spawn(binary, ["serve"], {
      env: { ...process.env, ...settings, ...where },
      stdio,
    }))
    server.log = ""
    child.stderr.on("data", text => (server.log = (server.log + text).slice(-4000)))
    // The tests would report only a refused connection.
    child.on("close", (code, signal) => {
      if (code === 0 || child.killed) return
      console.error(`The server has ended with ${code ?? signal}:\n${server.log}`)
    })
  }
  server.kill = async (signal = "SIGKILL") => {
    if (!server.process || server.process.exitCode !== null || server.process.signalCode !== null) {
      return
    }
    server.process.kill(signal)
    await once(server.process, "exit")
  }
  server.ready = async () => {
    for (let tries = 0; ; tries++) {
      const answer = await fetch(`${server.url}/health/ready`).catch(() => null)
      if (answer?.ok) return
      if (server.process.exitCode !== null || 2400 < tries) {
        throw new Error(`The server does not start:\n${server.log}`)
      }
      await pause(50)
    }
  }
  // Before its folder is removed.
  test.after(() => server.kill())
  const dir = await folder(test)
  await server.start()
  return server
}

/** Three nodes with one group, and a function that waits for its leader. */
export async function cluster(test) {
  const names = ["a", "b", "c"]
  const peers = await Promise.all(names.map(async name => `${name}@127.0.0.1:${await freePort()}`))
  const nodes = await Promise.all(
    names.map(name =>
      serve(test, {
        env: {
          NODE_NAME: name,
          CLUSTER_NODES: peers.join(),
          SECRET_KEY_BASE: "0123456789abcdef0123456789abcdef",
          STARCITE_NUM_GROUPS: 1,
        },
      }),
    ),
  )
  await Promise.all(nodes.map(node => node.ready()))
  const leader = async () => {
    for (;;) {
      for (const node of nodes) {
        const metrics = await (await fetch(`${node.url}/metrics`)).text()
        if (/^starcite_groups_led\S* 1$/m.test(metrics)) return node
      }
      await pause(50)
    }
  }
  return { nodes, leader }
}

export async function folder(test) {
  const dir = await mkdtemp(join(tmpdir(), "starcite-client-"))
  test.after(() => rm(dir, { recursive: true, force: true, maxRetries: 5 }))
  return dir
}

/**
 * A port that stays free before its server starts and while that is down. The kernel assigns only
 * higher ports, and the UDP port of the same number reserves it against tests in other processes.
 */
export async function freePort() {
  for (;;) {
    const port = randomInt(11_000, 20_000)
    const [claim, probe] = [createSocket("udp4").unref(), createServer()]
    try {
      await once(claim.bind(port, "127.0.0.1"), "listening")
      await once(probe.listen(port, "127.0.0.1"), "listening")
      await once(probe.close(), "close")
      return port
    } catch (error) {
      claim.close()
      if (error.code !== "EADDRINUSE") throw error
    }
  }
}

/** A network to one server, or a balancer before several. */
export async function network(test, ...ports) {
  const links = new Set()
  const net = {
    /** Those that new connections go to, in turns. */
    ports,
    /** How many of the next answers are lost after the server has given them. */
    lost: 0,
    /** Whether nothing comes through. Connections stay open, and one that has lost bytes stays mute. */
    isStalled: false,
    connections: 0,
    cut() {
      for (const socket of links) socket.destroy()
    },
  }
  const listener = createServer(client => {
    const server = connect(net.ports[net.connections++ % net.ports.length], "127.0.0.1")
    const end = () => [client, server].forEach(socket => (socket.destroy(), links.delete(socket)))
    for (const socket of [client, server]) links.add(socket.on("error", end).on("close", end))
    // TCP delivers no bytes after a gap.
    let isMute = false
    client.on("data", bytes => (isMute ||= net.isStalled) || server.write(bytes))
    server.on("data", bytes => {
      if ((isMute ||= net.isStalled)) return
      if (0 < net.lost) {
        net.lost--
        end()
      } else client.write(bytes)
    })
  }).listen(0, "127.0.0.1")
  await once(listener, "listening")
  test.after(() => (net.cut(), listener.close()))
  net.url = `http://127.0.0.1:${listener.address().port}`
  return net
}

/** The next events of a stream, until `count` or the end. */
export async function take(stream, count = Infinity) {
  const taken = []
  if (count === 0) return taken
  for await (const next of stream) if (taken.push(next) === count) break
  return taken
}

/** Waits for a stream's first event, which shows that it is open. Returns a promise of all its events. */
export async function opened(stream) {
  const { value } = await stream.next()
  return { all: take(stream).then(rest => [value, ...rest]) }
}

export const numbers = count => Array.from({ length: count }, (_, n) => n)
/** A function that chooses from a list, the same way for each seed. */
export const dice = seed => list => list[(seed = (seed * 48271) % 2147483647) % list.length]
export const texts = events => events.map(({ payload }) => payload.text)
