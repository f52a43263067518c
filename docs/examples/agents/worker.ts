// Finds the team's chats that have work. Start any number of these workers.
import { work } from "./agent.ts"
import { History } from "./history.ts"
import { backend, members, team } from "./team.ts"

const HISTORIES_MAX = 100
/** The chats that were active last. */
const histories = new Map<string, History>()
/** The chats that are being checked, and whether they have changed meanwhile. */
const busy = new Map<string, boolean>()

async function check(id: string) {
  const chat = backend.session(id)
  const record = await chat.get()
  if (record.creator_principal.id !== team.id || record.metadata.agent !== "coder") return
  // A new session can reuse the id.
  const key = `${record.created_at} ${id}`
  const history = histories.get(key) ?? new History(chat, record, "coder", members)
  histories.delete(key)
  histories.set(key, history)
  if (histories.size > HISTORIES_MAX) histories.delete(histories.keys().next().value!)
  if (!record.run && (await history.next()).hasWork) await work(history)
}

async function wake(id: string) {
  if (busy.has(id)) return void busy.set(id, true)
  do {
    busy.set(id, false)
    await check(id).catch(error => error.code === "run_active" || console.error(id, error))
  } while (busy.get(id))
  busy.delete(id)
}

for await (const { kind, session_id } of backend.changes()) {
  if (kind === "session.activity" || kind === "session.created") wake(session_id!)
  // Notifications have no replay, so check every chat after each connection.
  if (kind === "open") for await (const { id } of backend.list({ owner: team })) wake(id)
}
