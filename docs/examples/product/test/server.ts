import { execFileSync, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after } from "node:test"
import { setTimeout } from "node:timers/promises"

/** Starts an empty server that requires tokens, and sets STARCITE_URL and STARCITE_TOKEN. */
export async function startServer(port: number) {
  const program = process.env.STARCITE ?? "starcite"
  const folder = mkdtempSync(join(tmpdir(), "starcite-"))
  const settings = join(folder, "server.env")
  writeFileSync(
    settings,
    [
      `PORT=${port}`,
      `SECRET_KEY_BASE=${randomBytes(32).toString("hex")}`,
      `STARCITE_DATA_DIR=${folder}/data`,
      "STARCITE_AUTH_BACKEND_TOKENS=true",
      "STARCITE_AUDIT=off",
      "STARCITE_BIND=127.0.0.1",
      "STARCITE_CORES=1",
      "STARCITE_NUM_GROUPS=8",
    ].join("\n"),
  )
  const sign = ["token", "--env-file", settings, "--tenant", "acme", "--name", "test"]
  process.env.STARCITE_TOKEN = execFileSync(program, sign, { encoding: "utf8" }).trim()
  process.env.STARCITE_URL = `http://127.0.0.1:${port}`

  const server = spawn(program, ["serve", "--env-file", settings, "--log-level", "error"], {
    stdio: "inherit",
  })
  const exited = once(server, "exit")
  while (!(await fetch(`${process.env.STARCITE_URL}/health/ready`).catch(() => null))?.ok) {
    if (server.exitCode !== null) throw new Error("The server did not start")
    await setTimeout(50)
  }
  after(async () => {
    server.kill("SIGKILL")
    await exited
    rmSync(folder, { recursive: true })
  })
}
