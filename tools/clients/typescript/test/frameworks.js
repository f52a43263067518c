// What the tests of the stores for agent frameworks have in common.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { readFile } from "node:fs/promises"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { Starcite } from "../starcite.js"
import { cluster } from "./server.js"

const root = fileURLToPath(new URL("..", import.meta.url))
// The gate runs these tests in a copy of the client's folder, from `tools/cli`.
export const guides = join(process.env.CARGO_MANIFEST_DIR ?? join(root, ".."), "../../docs/guides")

/** A program of `docs/examples`, for the server at this address. */
export async function example(path, url) {
  const program = await readFile(join(guides, "../examples", path), "utf8")
  return program.replace("http://127.0.0.1:4000", url)
}

/** Runs a program that imports the package, and returns its output. */
export async function run(program, { words = [], env } = {}) {
  const options = { cwd: root, env: { ...process.env, ...env } }
  const command = ["--input-type=module", "-e", program, "program", ...words]
  return (await promisify(execFile)(process.execPath, command, options)).stdout
}

/**
 * A client of a cluster whose leader is killed when it has stored so many appends. The client gets
 * no receipt for the last of them, and its further requests go to another node.
 */
export async function losingLeader(test, appends) {
  const { nodes, leader } = await cluster(test)
  const first = await leader()
  let node = first
  test.after(() => assert.notEqual(node, first, "the leader was not killed"))
  return new Starcite(first.url, {
    async fetch(address, init) {
      const response = await fetch(String(address).replace(first.url, node.url), init)
      if (!new URL(address).pathname.endsWith("/append") || !response.ok || --appends !== 0) {
        return response
      }
      await first.kill()
      node = nodes.find(other => other !== first)
      throw new TypeError("The connection broke")
    },
  })
}

/** A client for the sessions that the user creates. */
export async function user(backend, url, id, allowed = ["create", "read", "append", "delete"]) {
  const scopes = allowed.map(scope => `session:${scope}`)
  const { token } = await backend.issueToken({
    principal: { tenant_id: "acme", id, type: "user" },
    scopes,
  })
  return new Starcite(url, { token })
}

export const nested = levels => JSON.parse(`${'{"child":'.repeat(levels)}"[{"${"}".repeat(levels)}`)

/** Fills a session with events that the client of version 0.3.0 wrote. */
export async function restore(starcite, name, id) {
  const lines = (await readFile(join(root, `test/stored-0.3.0/${name}.jsonl`), "utf8"))
    .trim()
    .split("\n")
  await (await starcite.create({ id })).appendBatch(lines.map(line => JSON.parse(line)))
}

/** `write` changes the session through a store with the given TTL. */
export async function checkTtl(session, write) {
  for (const [configured, expected] of [
    [undefined, undefined],
    [600, 600],
    [9000, 9000],
    [undefined, 9000],
    [700, 700],
    [700, 700],
  ]) {
    await write(configured)
    const { expires_at, updated_at, last_event_at } = await session.get()
    const start = Math.max(Date.parse(updated_at), Date.parse(last_event_at))
    assert.equal(expires_at && Math.round((Date.parse(expires_at) - start) / 1000), expected)
  }
  const { version, expires_at } = await session.get()
  assert.equal(version, 4, "only a changed TTL needs an update")
  // In a single record, this time looks like the result of a TTL.
  await session.update({ expiresAt: expires_at })
  for (const configured of [9000, 600]) {
    await write(configured)
    assert.equal((await session.get()).expires_at, expires_at)
  }
}
