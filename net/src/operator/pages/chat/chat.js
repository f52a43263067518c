import { Starcite, isRunEvent } from "http://127.0.0.1:4000/starcite.js"

const starcite = new Starcite("http://127.0.0.1:4000")
const find = id => document.getElementById(id)
let chat, edited

/** Shows the chat in the URL: first its recent history, then new events. */
async function show(signal) {
  const id = decodeURIComponent(location.hash.slice(1))
  chat = id && starcite.session(id)
  find("messages").replaceChildren()
  find("stop").hidden = true
  if (!chat) return
  const { created_at: createdAt, forked_from } = await chat.get({ signal })
  const types = ["message", "token", "run.*"]
  let answer
  for await (const event of chat.follow({ last: 100, types, join: "text", createdAt, signal })) {
    const { type, payload, seq } = event
    if (type === "message") add("user", payload.text, seq)
    if (type === "token") (answer ??= add("answer", "")).append(payload.text)
    if (isRunEvent(event)) {
      if (type === "run.started") answer = add("answer", "")
      if (type === "run.ended" && payload.status !== "done") answer?.append(` (${payload.status})`)
      // A run that a fork cuts through has ended, although it has no `run.ended` event.
      find("stop").hidden = type === "run.ended" || seq <= (forked_from?.seq ?? 0)
    }
    find("messages").lastChild?.scrollIntoView({ block: "end" })
  }
}

function add(kind, text, seq) {
  const message = document.createElement("li")
  message.className = kind
  message.append(text)
  if (seq) message.append(button("✎", "Edit and send again", () => edit(text, seq)))
  find("messages").append(message)
  return message
}

function button(text, label, work) {
  const onclick = () => attempt(work)
  return Object.assign(document.createElement("button"), { textContent: text, ariaLabel: label, onclick })
}

function edit(text, seq) {
  edited = seq
  find("text").value = text
  find("text").focus()
}

async function send() {
  const text = find("text").value
  const title = text.slice(0, 60)
  // The form rejects an empty field, so a double click sends only one message.
  find("text").value = find("trouble").textContent = ""
  try {
    // Editing a message forks the chat just before that message.
    if (edited) chat = await chat.fork({ seq: edited - 1, title })
    chat ||= await starcite.create({ title, metadata: { app: "chat" } })
    await chat.append("message", { text })
  } catch (error) {
    find("text").value = text
    throw error
  }
  edited = undefined
  location.hash = encodeURIComponent(chat.id)
}

/** Shows any error except AbortError, which the page causes by closing its own streams. */
async function attempt(work) {
  try {
    await work()
  } catch (error) {
    // The chat was deleted, and a new chat has reused its id.
    if (error.code === "resume_invalidated") return start()
    if (error.name !== "AbortError") find("trouble").textContent = error.message
    if (["session_deleted", "session_not_found"].includes(error.code)) location.hash = ""
  }
}

/** Without TLS, browsers allow six connections to a server. A hidden tab releases its streams. */
const streams = [show]
let shown = new AbortController()
function start() {
  shown.abort()
  shown = new AbortController()
  const { signal } = shown
  if (!document.hidden) streams.forEach(stream => attempt(() => stream(signal)))
}

find("write").onsubmit = event => {
  event.preventDefault()
  attempt(send)
}
find("text").oninput = () => (edited &&= find("text").value && edited)
find("stop").onclick = () => attempt(() => chat.stop())
document.addEventListener("visibilitychange", start)
addEventListener("hashchange", () => {
  edited = undefined
  start()
})
start()

/** Lists the chats, most recently active first, and refreshes the list after each change. */
async function list(signal) {
  for await (const _ of starcite.changes({ signal })) {
    const rows = []
    for await (const { id, title } of starcite.list({ order: "recent", limit: 50, metadata: { app: "chat" }, signal })) {
      const [row, link] = [document.createElement("li"), document.createElement("a")]
      Object.assign(link, { href: `#${encodeURIComponent(id)}`, textContent: title })
      if (id === chat?.id) link.ariaCurrent = "page"
      row.append(link, button("×", `Delete ${title}`, () => remove(id)))
      if (rows.push(row) === 50) break
    }
    find("chats").replaceChildren(...rows)
  }
}

async function remove(id) {
  if (id === chat?.id) location.hash = ""
  await starcite.session(id).delete()
}

find("new").onclick = () => {
  location.hash = ""
  find("text").focus()
}
streams.push(list)
start()
