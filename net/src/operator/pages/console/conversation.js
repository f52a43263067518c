// Shows events, as a conversation or one by one.

/** @import { Part } from "./parts.js" */
/** @import { Turn } from "./turns.js" */
import { readChunk } from "./chunks.js"
import { badge, h, link, muted } from "./dom.js"
import { clipped, count, json, moment, plural } from "./format.js"
import { Markdown } from "./markdown.js"
import { sessionAddress } from "./sessions.js"
import { foldTurns } from "./turns.js"

const PREVIEW_CHARACTERS = 200
/** A stream in an unknown format has a part for each token. */
const ADJACENT_DATA_MAX = 10
const LABELS = { reasoning: "Reasoning", call: "Tool call", result: "Tool result", data: "" }
/** @type {Map<string, Tone>} */
const TONES = new Map([
  ["running", "info"],
  ["done", "good"],
  ["failed", "bad"],
  ["lost", "bad"],
])

/** @param {string} status */
export const runBadge = status => badge(status, TONES.get(status) ?? "plain")

/** @param {Session} session @param {SessionEvent[]} events */
export function conversation(session, events) {
  const source = session.forked_from
  const turns = foldTurns(events, source?.seq)
  const items = turns.map(turn => turnItem(session, turn))
  if (source && events.some(event => event.seq === source.seq)) {
    const origin = link(sessionAddress(source.session), source.session)
    const inherited = turns.filter(turn => turn.first <= source.seq).length
    items.splice(inherited, 0, h("li", "divider", h("span", {}, "Forked here from ", origin)))
  }
  return h("ol", "conversation", items)
}

/** @param {SessionEvent[]} events */
export function rawEvents(events) {
  const rows = events.map(event => {
    const { seq, type, payload, inserted_at } = event
    // The chunks of one answer all begin alike, so the row shows their text.
    const text = readChunk(payload)?.parts.find(part => part.text)?.text
    const summary = h(
      "summary",
      {},
      h("span", "seq", `${seq}`),
      time(inserted_at),
      h("b", {}, type),
      preview(JSON.stringify(text ?? payload)),
    )
    return h("details", {}, summary, h("pre", {}, json(event)))
  })
  return h("div", "raw", rows)
}

/** @param {Session} session @param {Turn} turn */
function turnItem(session, turn) {
  const { role, parts, event, first, last, author, task, status, isReplaced } = turn
  const range = first === last ? `event ${count(first)}` : `events ${count(first)}–${count(last)}`
  const raw = link(sessionAddress(session.id, { view: "raw", from: first }), range)
  if (!event.actor) return h("li", "divider", h("span", {}, "Redacted: ", raw))
  const isAnswer = role === "assistant"
  const isRunning = isAnswer && session.run && session.run.run === event.metadata?.starcite_run
  const state = status ?? (isRunning && "running")
  const header = h(
    "header",
    {},
    h("b", {}, task ?? role),
    // The server vouches only for the actor.
    muted(author && author !== event.actor ? `${event.actor} for ${author}` : event.actor),
    time(event.inserted_at),
    state && runBadge(state),
    isReplaced && badge("replaced", "plain"),
    raw,
  )
  const style = isAnswer ? "assistant" : ["user", "message"].includes(role) ? "user" : "other"
  return h("li", `turn ${style}`, header, h("div", "parts", partElements(parts, isAnswer)))
}

/** @param {Part[]} parts @param {boolean} isAnswer */
function partElements(parts, isAnswer) {
  const shown = parts.filter(part => part.text || (part.kind === "call" && part.name))
  let adjacent = 0
  return shown.map((part, index) => {
    adjacent = part.kind === "data" ? adjacent + 1 : 0
    if (adjacent <= ADJACENT_DATA_MAX) return partElement(part, isAnswer)
    const isLast = shown[index + 1]?.kind !== "data"
    return (
      isLast && muted(`The raw events have ${plural(adjacent - ADJACENT_DATA_MAX, "more item")}.`)
    )
  })
}

/** @param {Part} part @param {boolean} isAnswer */
function partElement({ kind, name, text: whole }, isAnswer) {
  const text = clipped(whole)
  if (kind === "error") return h("p", "notice bad", text)
  if (kind === "text")
    return isAnswer ? markdown(text) : h("p", { class: "text", dir: "auto" }, text)
  const summary = h("summary", {}, LABELS[kind], name && h("b", {}, name), preview(text))
  return h("details", kind, summary, h("pre", {}, text))
}

/** @param {string} text */
function markdown(text) {
  const root = h("div", { class: "markdown", dir: "auto" })
  const renderer = new Markdown(root)
  renderer.write(text)
  renderer.end()
  // A user must not be able to put a link into the operator's console.
  for (const anchor of root.querySelectorAll("a")) {
    anchor.replaceWith(`${anchor.textContent} (${anchor.getAttribute("href")})`)
  }
  return root
}

/** @param {string} text */
const preview = text => h("span", "preview", text.slice(0, PREVIEW_CHARACTERS))

/** @param {string} at */
const time = at => h("time", { title: at }, moment(at))
