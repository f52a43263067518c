import { Starcite, isRunEvent } from "http://127.0.0.1:4000/starcite.js"
import { settleTurn } from "./erase.js"
import { clearLog, logEvent } from "./log.js"
import { Markdown } from "./markdown.js"

const SERVER = "http://127.0.0.1:4000"
const LIST_INTERVAL_MS = 2000
const TITLE_LENGTH_MAX = 60

/** Messages wait for the server, however long it is away. */
const starcite = new Starcite(SERVER, { retryMs: Infinity })
/** The list gives up early, and so reveals an outage. */
const impatient = new Starcite(SERVER, { retryMs: 0, silenceMs: 3000 })
const find = id => document.getElementById(id)
const messages = find("messages")
const create = (tag, properties) => Object.assign(document.createElement(tag), properties)
let chat, edited, view, frame, wasScrolledUp, switchedSeq, listed
let chats = new Map()
/** The messages that the server has not acknowledged yet. They are sent one after another. */
const unsent = new Set()
let sending = Promise.resolve()

/** Empties the page for a chat, or for a new one if the id is empty. */
function openChat(id) {
  chat = id && starcite.session(id)
  // `target` takes the messages that are written here. The first of them may create or fork it.
  view = { id, cursor: 0, target: chat }
  cancelEdit()
  messages.replaceChildren()
  clearLog()
  find("trouble").textContent = ""
  find("stop").hidden = find("latest").hidden = true
  find("welcome").hidden = Boolean(id)
  showUnsent()
  showChats()
}

/** Shows the chat's history, and then its new events. */
async function follow(signal) {
  const session = view.session ?? (await chat.get({ signal }))
  if (signal.aborted) return
  view.session = session
  const options = { cursor: view.cursor, createdAt: session.created_at, join: "text", signal }
  for await (const event of chat.follow(options)) {
    if (signal.aborted) return
    keepAtEnd()
    render(event)
    logEvent(event)
    view.cursor = event.seq
  }
}

function render(event) {
  const { type, payload, seq } = event
  if (type === "events.redacted") return showRemoved(payload.from, payload.to)
  // A redacted event has no actor.
  if (!event.actor) {
    if (type === "run.ended") find("stop").hidden = true
    return messages.lastChild?.className === "removed" || add("removed", seq)
  }
  if (type === "message") {
    const [question, actions] = [add("user", seq), create("div")]
    question.dataset.seq = seq
    question.append(create("p", { textContent: payload.text }), actions)
    actions.append(button("Edit", "Edit and send again", () => edit(question)))
    actions.append(button("Remove", "Remove with its answer", () => redact(question, payload.text)))
  }
  if (type === "token") (view.answer ??= new Markdown(add("answer", seq))).write(payload.text)
  if (!isRunEvent(event)) return
  if (type === "run.started") view.answer = new Markdown(add("answer", seq))
  if (type === "run.ended") view.answer?.end(payload.status === "done" ? "" : `(${payload.status})`)
  // A run that a fork cuts through has ended, although it has no `run.ended` event.
  find("stop").hidden = type === "run.ended" || seq <= (view.session.forked_from?.seq ?? 0)
}

function add(className, seq) {
  return messages.appendChild(create("li", { className, seq }))
}

/** Erases a question and its answer from all branches, on the server's disks too. */
async function redact(question, text) {
  if (!confirm("Erase this message and its answer from all branches for good?")) return
  let session = chat
  // The answer may have gone with another question that it answered too.
  const reply = messages.querySelector(`[data-seq="${question.seq}"] ~ :not(.user)`)
  const hasNoAnswer = reply?.matches(".removed:has(+ .user)")
  let ranges = hasNoAnswer ? [[question.seq, question.seq]] : await settleTurn(chat, question.seq)
  for (let record = await session.get(); record; ) {
    for (const [from, to] of ranges) await session.redact(from, to, { forks: true })
    if (record.title === titleOf(text)) await session.update({ title: "Untitled" })
    // If this chat has inherited the question, its source has it too.
    const last = record.forked_from?.seq ?? 0
    ranges = ranges.filter(([from]) => from <= last).map(([from, to]) => [from, Math.min(to, last)])
    if (!ranges.length) return
    session = starcite.session(record.forked_from.session)
    record = await session.get().catch(error => {
      if (error.code !== "session_not_found") throw error
    })
  }
}

function showRemoved(from, to) {
  const [first, ...rest] = [...messages.children].filter(({ seq }) => from <= seq && seq <= to)
  rest.forEach(item => item.remove())
  first?.replaceWith(add("removed", first.seq))
  if (edited && !edited.isConnected) cancelEdit()
}

const isAtEnd = () => messages.scrollHeight - messages.scrollTop - messages.clientHeight < 4
const scrollToEnd = () => messages.scrollTo(0, messages.scrollHeight)

/** Call before a change. Scrolls after the change, unless the reader has scrolled up. */
function keepAtEnd() {
  if (frame) return
  const [wasAtEnd, top] = [isAtEnd(), messages.scrollTop]
  frame = requestAnimationFrame(() => {
    frame = undefined
    if (wasAtEnd && messages.scrollTop >= top) scrollToEnd()
    find("latest").hidden = isAtEnd()
  })
}

function button(text, label, work) {
  const onclick = () => attempt(work)
  return create("button", { textContent: text, ariaLabel: label, title: label, onclick })
}

function edit(question) {
  cancelEdit()
  edited = question
  edited.classList.add("edited")
  find("cancel").hidden = false
  find("text").value = question.firstChild.textContent
  find("text").focus()
}

function cancelEdit() {
  if (!edited) return
  edited.classList.remove("edited")
  edited = undefined
  find("cancel").hidden = true
  find("text").value = ""
}

/** The start of a text, without a part of a character. */
function titleOf(text) {
  const cut = new Intl.Segmenter().segment(text).containing(TITLE_LENGTH_MAX)
  return text.slice(0, cut?.index)
}

function send() {
  const message = { text: find("text").value, from: view, replacedSeq: edited?.seq }
  cancelEdit()
  // The form rejects an empty field, so a double click sends only one message.
  find("text").value = ""
  unsent.add(message)
  showUnsent()
  scrollToEnd()
  sending = sending.then(() => attempt(() => deliver(message)))
}

async function deliver(message) {
  const { text, from, replacedSeq } = message
  const title = titleOf(text)
  try {
    // Editing a message forks the chat just before that message.
    if (replacedSeq) from.target = await from.target.fork({ seq: replacedSeq - 1, title })
    from.target ||= await starcite.create({ title, metadata: { app: "chat" } })
    if (from === view) location.hash = encodeURIComponent(from.target.id)
    await from.target.append("message", { text })
  } catch (error) {
    find("text").value = `${text} ${find("text").value}`.trim()
    throw error
  } finally {
    unsent.delete(message)
    showUnsent()
  }
}

function showUnsent() {
  const own = [...unsent].filter(({ from }) => from === view || from.target?.id === view.id)
  const items = own.map(message => (message.item ??= create("li", { textContent: message.text })))
  find("unsent").replaceChildren(...items)
}

/** Runs a user's action, and shows its error in place of the last one. */
async function attempt(work) {
  find("trouble").textContent = ""
  try {
    await work()
  } catch (error) {
    find("trouble").textContent = error.message
  }
  refreshChats()
}

/**
 * Follows the chat in the URL. Without TLS, browsers allow six connections to a server. So a window
 * holds only this stream, and a hidden tab releases it.
 */
let shown = new AbortController()
async function start() {
  shown.abort()
  shown = new AbortController()
  const { signal } = shown
  const id = decodeURIComponent(location.hash.slice(1))
  // A tab that was hidden keeps its messages, and resumes at its cursor.
  if (view?.id !== id) openChat(id)
  if (!id || document.hidden) return
  try {
    await follow(signal)
  } catch (error) {
    if (signal.aborted) return
    // The chat was deleted, and a new chat has reused its id.
    if (error.code === "resume_invalidated") {
      openChat(id)
      return start()
    }
    if (["session_deleted", "session_not_found"].includes(error.code)) openNew()
    find("trouble").textContent = error.message
  }
}

function openNew() {
  shown.abort()
  location.hash = ""
  openChat("")
}

find("write").onsubmit = event => {
  event.preventDefault()
  send()
}
for (const suggestion of find("welcome").querySelectorAll("button")) {
  suggestion.onclick = event => {
    // The second click of a double click would send the question again.
    if (event.detail > 1) return
    find("text").value = suggestion.textContent
    find("write").requestSubmit()
  }
}
messages.onscroll = () => {
  wasScrolledUp = !isAtEnd()
  find("latest").hidden ||= !wasScrolledUp
}
new ResizeObserver(() => wasScrolledUp || scrollToEnd()).observe(messages)
find("latest").onclick = scrollToEnd
find("cancel").onclick = cancelEdit
find("text").onkeydown = ({ key }) => {
  if (key === "Escape") cancelEdit()
}
find("stop").onclick = () => attempt(() => chat.stop())
document.addEventListener("visibilitychange", start)
addEventListener("hashchange", start)
addEventListener("beforeunload", event => {
  if (unsent.size) event.preventDefault()
})

let listing = new AbortController()
let listTimer

/** Lists all chats now, and again after a pause. A stream of changes would hold a connection. */
async function refreshChats() {
  clearTimeout(listTimer)
  listing.abort()
  if (document.hidden) return
  listing = new AbortController()
  const { signal } = listing
  const query = { order: "recent", limit: 1000, metadata: { app: "chat" }, signal }
  const recent = await Array.fromAsync(impatient.list(query)).catch(() => undefined)
  if (signal.aborted) return
  listTimer = setTimeout(refreshChats, LIST_INTERVAL_MS)
  const wasOffline = find("offline").textContent !== ""
  const notice = recent ? "" : "The server does not respond. Your messages wait until it is back."
  if (wasOffline !== !recent) find("offline").textContent = notice
  if (!recent) return
  chats = new Map(recent.map(session => [session.id, session]))
  showChats()
  // The chat's stream may be pausing for seconds before its next attempt.
  if (wasOffline) start()
}

function showChats() {
  // New rows would take the keyboard's focus away, so unchanged rows stay.
  const rows = JSON.stringify([view.id, [...chats.values()].map(({ id, title }) => [id, title])])
  if (rows !== listed) find("chats").replaceChildren(...[...chats.values()].map(row))
  listed = rows
  messages.querySelectorAll(".user").forEach(showBranches)
}

function row(session) {
  const [item, id, title] = [create("li"), session.id, session.title || "Untitled"]
  const link = create("a", { href: `#${encodeURIComponent(id)}`, textContent: title })
  if (id === view.id) link.ariaCurrent = "page"
  item.append(link, button("×", `Delete ${title}`, () => remove(id, title)))
  return item
}

/** The chat in which an event was appended. A fork inherits the events up to its fork point. */
function origin(id, seq) {
  // The bound ends a cycle, which a reused id can form.
  for (let depth = 0; depth < chats.size && seq <= chats.get(id)?.forked_from?.seq; depth++) {
    id = chats.get(id).forked_from.session
  }
  return id
}

/** Adds arrows to a question that has other versions: chats that diverge just before it. */
function showBranches(question) {
  if (!question.dataset.seq) return
  const seq = Number(question.dataset.seq)
  const trunk = origin(view.id, seq - 1)
  const ids = [...chats.values()]
    .filter(({ id, forked_from }) => id === trunk || forked_from?.seq === seq - 1)
    .filter(({ id, last_seq }) => last_seq >= seq && origin(id, seq - 1) === trunk)
    .sort((a, b) => new Date(a.created_at) - new Date(b.created_at))
    .map(({ id }) => id)
  if (question.dataset.branches === ids.join()) return
  question.dataset.branches = ids.join()
  keepAtEnd()
  question.querySelector(".branches")?.remove()
  const index = ids.indexOf(origin(view.id, seq))
  if (ids.length < 2 || index < 0) return
  const switchTo = id => () => {
    switchedSeq = seq
    location.hash = encodeURIComponent(id)
  }
  const arrow = (text, label, id) =>
    Object.assign(button(text, label, switchTo(id)), { disabled: !id })
  const arrows = create("span", { className: "branches" })
  arrows.append(arrow("‹", "Previous branch", ids[index - 1]), `${index + 1} / ${ids.length}`)
  arrows.append(arrow("›", "Next branch", ids[index + 1]))
  question.lastChild.prepend(arrows)
  if (seq !== switchedSeq) return
  switchedSeq = undefined
  arrows.querySelector(":enabled").focus({ preventScroll: true })
}

async function remove(id, title) {
  if (!confirm(`Delete “${title}”? This cannot be undone.`)) return
  if (id === view.id) openNew()
  await starcite.session(id).delete()
}

find("new").onclick = () => {
  openNew()
  find("text").focus()
}
new MutationObserver(changes => {
  for (const { addedNodes } of changes) addedNodes.forEach(showBranches)
}).observe(messages, { childList: true })
document.addEventListener("visibilitychange", refreshChats)
start()
refreshChats()
