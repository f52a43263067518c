// The list of all tenants' sessions, and the search in it.

import { findSession, request, withQuery } from "./api.js"
import { badge, empty, h, heading, link, muted, stacked, table, update } from "./dom.js"
import { count, moment, plural } from "./format.js"

const LISTED = 50
/** The server has no text search, so the page searches this many sessions at a time. */
const SEARCHED = 1000

/** @param {string} id @param {import("./api.js").Query} [query] */
export const sessionAddress = (id, query) => withQuery("#/sessions", { id, ...query })

/** @param {Session} session */
export const ownerOf = ({ creator_principal: { type, id } }) => `${type}:${id}`

/** @param {Session} session */
export function sessionBadges(session) {
  return h("div", "badges", [
    session.run && badge("running", "info"),
    session.forked_from && badge("fork", "plain"),
    session.closed && badge("closed", "plain"),
    session.archived && badge("hidden", "plain"),
  ])
}

/** @param {URLSearchParams} query @param {AbortSignal} signal @returns {View} */
export function sessionsView(query, signal) {
  const [search, cursor] = [query.get("search") ?? "", query.get("cursor")]
  const placeholder = "Id, title, tenant or user:ID"
  const input = h("input", {
    type: "search",
    value: search,
    placeholder,
    "aria-label": placeholder,
  })
  const form = h("form", "search", input, h("button", {}, "Search"))
  form.onsubmit = event => {
    event.preventDefault()
    const before = location.hash
    location.hash = withQuery("#/sessions", { search: input.value.trim() })
    // The same search must ask the server again.
    if (location.hash === before) dispatchEvent(new Event("hashchange"))
  }
  const body = h("section", "card", empty("Loading…"))
  return {
    title: "Sessions",
    content: [heading("Sessions", form), body],
    async load() {
      // The server can find an owner's sessions, however old they are.
      const owner = /^(user|agent|service):./.test(search) ? search : null
      const limit = search ? SEARCHED : LISTED
      const list = { order: "recent", archived: "all", owner, limit, cursor }
      /** @type {[SessionPage, Session | undefined]} */
      const [page, exact] = await Promise.all([
        request(withQuery("sessions", list), { signal }),
        findSession(search, signal),
      ])
      const found = page.sessions.filter(it => it.id !== exact?.id && matches(it, search))
      if (exact) found.unshift(exact)
      const scope = `${search && "Searched "}${plural(page.sessions.length, "session")}`
      const next = page.next_cursor && withQuery("#/sessions", { search, cursor: page.next_cursor })
      update(
        body,
        found.length ? sessionTable(found) : empty("No sessions found."),
        h(
          "footer",
          "pager",
          muted(`${scope}, most recently active first`),
          search && !owner && ownerHint(search),
          next && link(next, "Older sessions →"),
        ),
      )
    },
  }
}

/** @param {string} id */
function ownerHint(id) {
  const search = `user:${id}`
  return link(withQuery("#/sessions", { search }), `Find all sessions of ${search}`)
}

/** @param {Session} session @param {string} search */
function matches(session, search) {
  const texts = [session.id, session.title, session.tenant_id, ownerOf(session)]
  return texts.some(text => text?.toLowerCase().includes(search.toLowerCase()))
}

/** @param {Session[]} sessions */
function sessionTable(sessions) {
  return table(sessions, [
    ["Session", ({ id, title }) => stacked(link(sessionAddress(id), title || id), title && id)],
    ["Owner", session => stacked(ownerOf(session), session.tenant_id)],
    ["Events", session => count(session.last_seq), "number"],
    ["Last activity", session => moment(session.last_event_at ?? session.created_at)],
    ["", sessionBadges, "action"],
  ])
}
