// One session: its events, owner, runs and forks.

import { findSession, request, withQuery } from "./api.js"
import { conversation, rawEvents, runBadge } from "./conversation.js"
import { card, empty, facts, h, heading, link, muted, stacked, tabs, update } from "./dom.js"
import { Excerpt, readEvents } from "./excerpt.js"
import { count, date, duration, json, moment } from "./format.js"
import { string } from "./parts.js"
import { ownerOf, sessionAddress, sessionBadges } from "./sessions.js"
import { isRunEvent } from "./turns.js"

const FORKS_MAX = 50
const RUN_EVENTS_MAX = 100
const TYPES = "run.started,run.ended,events.redacted"

/**
 * @typedef {object} Loaded
 * @property {Session} session
 * @property {Excerpt} excerpt
 * @property {SessionEvent[]} runEvents
 * @property {boolean} hasEarlierRuns
 */

/** @param {URLSearchParams} query @param {AbortSignal} signal @returns {View} */
export function sessionView(query, signal) {
  const id = query.get("id") ?? ""
  const [from, before] = ["from", "before"].map(name => Number(query.get(name)) || null)
  const view = query.get("view") === "raw" ? "raw" : null
  const isLatest = !from && !before
  const [title, events, about, forks] = [
    h("div", {}, heading(id)),
    h("div", {}, empty("Loading…")),
    h("div", "stack"),
    h("div"),
  ]
  const modes = tabs([
    ["Conversation", sessionAddress(id, { from, before }), !view],
    ["Raw events", sessionAddress(id, { view: "raw", from, before }), Boolean(view)],
  ])
  const main = h("section", "card", h("div", "toolbar", modes, jumpForm(id, view)), events)
  /** @type {Loaded | undefined} */
  let loaded

  /** @param {Session} session @returns {Promise<Loaded>} */
  async function readAll(session) {
    const [excerpt, end] = [new Excerpt(session, Boolean(view), signal), session.last_seq + 1]
    const [runs] = await Promise.all([
      readEvents(session, { types: TYPES, last: RUN_EVENTS_MAX }, { signal }),
      from && from < end
        ? excerpt.readFrom(from)
        : excerpt.readBefore(Math.min(before ?? end, end)),
    ])
    return {
      session,
      excerpt,
      runEvents: runs.events,
      hasEarlierRuns: runs.previous_cursor !== null,
    }
  }

  /** @param {Loaded} old @param {Session} session @returns {Promise<Loaded>} */
  async function readNew(old, session) {
    const cursor = Math.max(old.session.last_seq, old.runEvents.at(-1)?.seq ?? 0)
    const news = await readEvents(session, { types: TYPES, cursor }, { signal })
    // Redacted text must leave the page.
    const isStale =
      news.next_cursor !== null || news.events.some(it => it.type === "events.redacted")
    const showsEnd = isLatest || old.excerpt.last >= old.session.last_seq
    if (isStale || (showsEnd && !(await old.excerpt.follow()))) return readAll(session)
    const all = [...old.runEvents, ...news.events]
    const hasEarlierRuns = old.hasEarlierRuns || all.length > RUN_EVENTS_MAX
    return { ...old, session, runEvents: all.slice(-RUN_EVENTS_MAX), hasEarlierRuns }
  }

  return {
    title: "Session",
    content: [title, h("div", "session", main, h("aside", "stack", about, forks))],
    intervalMs: 1000,
    async load() {
      const session = await findSession(id, signal)
      // A new session may have reused the id.
      const old = loaded?.session.created_at === session?.created_at ? loaded : undefined
      if (!old) update(forks)
      if (!session) {
        loaded = undefined
        update(title, heading(id))
        update(about)
        return update(
          events,
          empty("No session has this id. It may have been deleted, or have expired."),
        )
      }
      if (!old || JSON.stringify(old.session) !== JSON.stringify(session)) {
        // After a failure, the next load starts over.
        loaded = undefined
        loaded = await (old ? readNew(old, session) : readAll(session))
        const isAtEnd = scrollY > 0 && innerHeight + scrollY >= document.body.scrollHeight - 4
        update(title, heading(session.title || id, sessionBadges(session)))
        update(events, eventPage(loaded, view))
        update(about, card("Details", details(session)), card("Runs", runList(loaded)))
        if (old && isAtEnd) scrollToEnd()
      }
      // A list asks every group, so the page neither waits for it nor repeats it.
      if (!forks.firstChild) update(forks, card("Forks", await forkList(session, signal)))
    },
  }
}

const scrollToEnd = () => scrollTo(0, document.body.scrollHeight)

/** @param {string} id @param {string | null} view */
function jumpForm(id, view) {
  const placeholder = "Go to seq"
  const input = h("input", { type: "number", min: "1", placeholder, "aria-label": placeholder })
  const title = "Scroll to the end"
  const end = h("button", { type: "button", title, "aria-label": title }, "↓")
  end.onclick = scrollToEnd
  const form = h("form", {}, input, end)
  form.onsubmit = event => {
    event.preventDefault()
    location.hash = sessionAddress(id, { view, from: input.value })
  }
  return form
}

/** @param {Loaded} loaded @param {string | null} view */
function eventPage({ session, excerpt }, view) {
  const { events, first, last, hasEarlier } = excerpt
  if (!events.length) return empty("No events.")
  /** @param {string} label @param {import("./api.js").Query} range */
  const go = (label, range) => link(sessionAddress(session.id, { view, ...range }), label)
  const pager = () =>
    h(
      "div",
      "pager",
      muted(`Events ${count(first)}–${count(last)} of ${count(Math.max(last, session.last_seq))}`),
      hasEarlier && [go("First", { from: 1 }), go("← Earlier", { before: first })],
      last < session.last_seq && [go("Later →", { from: last + 1 }), go("Latest", {})],
    )
  return [hasEarlier && pager(), view ? rawEvents(events) : conversation(session, events), pager()]
}

/** @param {Session} session */
function details(session) {
  const { forked_from: source, metadata } = session
  const search = (/** @type {string} */ text) =>
    link(withQuery("#/sessions", { search: text }), text)
  return facts({
    Owner: search(ownerOf(session)),
    Tenant: search(session.tenant_id),
    Id: session.id,
    Created: date(session.created_at),
    Expires: session.expires_at && date(session.expires_at),
    "Fork of":
      source &&
      stacked(
        link(sessionAddress(source.session), source.session),
        `after event ${count(source.seq)}`,
      ),
    Metadata: Object.keys(metadata).length > 0 && h("pre", {}, json(metadata)),
  })
}

/** The newest run is first. @param {Loaded} loaded */
function runList({ session, runEvents, hasEarlierRuns }) {
  const runs = Map.groupBy(runEvents.filter(isRunEvent), event => event.payload.run)
  const items = [...runs].reverse().map(([run, events]) => {
    const [start, end] = ["run.started", "run.ended"].map(type =>
      events.find(it => it.type === type),
    )
    const { seq, payload, inserted_at } = events[0]
    const isCut = seq <= (session.forked_from?.seq ?? 0)
    const status = end ? string(end.payload.status) : isCut ? "cut by the fork" : "running"
    const took =
      start &&
      end &&
      ` · ${duration((Date.parse(end.inserted_at) - Date.parse(inserted_at)) / 1000)}`
    const address = sessionAddress(session.id, { from: payload.first_seq ?? seq })
    const name = link(address, string(payload.worker) || `Run ${string(run)}`)
    return h("li", {}, stacked(name, moment(inserted_at) + (took ?? "")), runBadge(status))
  })
  return shortList(items, hasEarlierRuns && "Earlier events may hold more runs.")
}

/** @param {Session} source @param {AbortSignal} signal */
async function forkList(source, signal) {
  const query = { forked_from: source.id, archived: "all", limit: FORKS_MAX }
  /** @type {SessionPage} */
  const page = await request(withQuery("sessions", query), { signal })
  // An older fork belongs to a deleted session that had the same id.
  const forks = page.sessions.filter(fork => fork.created_at >= source.created_at)
  const items = forks.map(fork => {
    const detail = `${ownerOf(fork)} · after event ${count(fork.forked_from?.seq ?? 0)}`
    return h("li", {}, stacked(link(sessionAddress(fork.id), fork.title || fork.id), detail))
  })
  return shortList(items, page.next_cursor !== null && "The session has more forks.")
}

/** @param {HTMLElement[]} items @param {string | false} more says that the list is incomplete */
function shortList(items, more) {
  const note = more || (!items.length && "None")
  return h("ul", "list", items, note && h("li", "muted", note))
}
