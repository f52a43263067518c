// Answers the newest message of every chat, with a stand-in model.
import { Starcite, isRunEvent, type ChatTurn } from "./starcite.js"

const starcite = new Starcite("http://127.0.0.1:4000")

/** A stand-in model that yields its answer word by word. */
async function* model(turns: ChatTurn[]) {
  const question = turns.at(-1)?.content
  const answer = `You wrote “${question}”. I am no model, but I write like one: word by word, into the chat,
    where every tab reads it at once. Reload the page now, open it in another tab, or press Stop.`
  for (const word of answer.split(/\s+/)) {
    await new Promise(done => setTimeout(done, 150))
    yield word + " "
  }
}

/** Answers the chat's last message, unless a run has already done so. Lost runs do not count. */
async function answer(id: string) {
  const chat = starcite.session(id)
  const { events: [question], created_at: createdAt } = await chat.events({ last: 1, types: ["message"] })
  if (!question) return
  let isAnswered = false
  let cursor = question.seq
  while (true) {
    const page = await chat.events({ cursor, createdAt, types: ["run.*"] })
    for (const { type, payload } of page.events.filter(isRunEvent)) {
      if (type === "run.started") isAnswered = true
      if (payload.status === "lost") isAnswered = false
    }
    if (page.next_cursor === null) break
    cursor = page.next_cursor
  }
  if (isAnswered) return
  // A newer message may arrive before the run starts, so the run reads the turns.
  await chat.run(async run => run.pipe(model(await chat.turns())))
}

/** Queues the work of each chat, so that no message is answered twice. */
const chats = new Map<string, Promise<void>>()
function look(id: string) {
  chats.set(id, (chats.get(id) ?? Promise.resolve()).then(() => answer(id)).catch(error => console.error(error.message)))
}

for await (const { kind, session_id: id } of starcite.changes()) {
  if (kind === "session.activity" && id) look(id)
  // Notifications have no replay, so check every chat after each connection.
  if (kind === "open") for await (const { id } of starcite.list({ metadata: { app: "chat" } })) look(id)
}
