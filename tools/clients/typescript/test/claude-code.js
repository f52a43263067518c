// Stands in for Claude Code and its model. It responds with all prompts of the session so far.
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { createInterface } from "node:readline"

const resumed = /--resume[= ](\S+)/.exec(process.argv.join(" "))?.[1]
const session_id = resumed ?? randomUUID()
const project = process.cwd().replace(/[^a-zA-Z0-9]/g, "-")
const filePath = join(process.env.CLAUDE_CONFIG_DIR, "projects", project, `${session_id}.jsonl`)
// It never writes this file, so the SDK must have restored it from the store.
const entries = resumed
  ? readFileSync(filePath, "utf8")
      .trim()
      .split("\n")
      .map(line => JSON.parse(line))
  : []
const send = message => console.log(JSON.stringify(message))

for await (const line of createInterface({ input: process.stdin })) {
  const { type, request_id, message } = JSON.parse(line)
  if (type === "control_request") {
    send({ type: "control_response", response: { subtype: "success", request_id, response: {} } })
  }
  if (type !== "user") continue
  entries.push({ type, uuid: randomUUID(), message })
  send({ type: "transcript_mirror", filePath, entries: entries.slice(-1) })
  const result = entries.map(({ message }) => message.content[0].text).join(" ")
  send({ type: "result", subtype: "success", is_error: false, session_id, result })
}
