// Signs the operator in, shows the page that the address names, and keeps it current.

import { RequestError, request, token } from "./api.js"
import { callersView } from "./callers.js"
import { badge, update } from "./dom.js"
import { feedsView } from "./feeds.js"
import { clock } from "./format.js"
import { remember } from "./history.js"
import { nodesView } from "./nodes.js"
import { overviewView } from "./overview.js"
import { verdictTone } from "./problems.js"
import { sessionView } from "./session.js"
import { sessionsView } from "./sessions.js"

const INTERVAL_MS = 2000
/** @type {Record<string, (query: URLSearchParams, signal: AbortSignal) => View>} */
const VIEWS = {
  "#/": overviewView,
  "#/nodes": nodesView,
  "#/callers": callersView,
  "#/feeds": feedsView,
  "#/sessions": (query, signal) => (query.has("id") ? sessionView : sessionsView)(query, signal),
}

const find = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id))
/** Ends the requests of the page that is shown. */
let visit = new AbortController()
/** @type {{ overview: Overview, time: number } | undefined} */
let latest

function navigate() {
  // `starcite dev` prints an address that holds the token.
  if (/^#[^/]/.test(location.hash)) {
    token.set(location.hash.slice(1))
    history.replaceState(null, "", "#/")
  }
  visit.abort()
  visit = new AbortController()
  find("console").hidden = !token.get()
  find("login").hidden = Boolean(token.get())
  for (const id of ["view", "failure", "refusal"]) update(find(id))
  if (!token.get()) return find("token").focus()

  const [wanted] = location.hash.split("?")
  const path = wanted in VIEWS ? wanted : "#/"
  const { signal } = visit
  const view = VIEWS[path](new URLSearchParams(location.hash.slice(wanted.length)), signal)
  document.title = `${view.title} · Starcite`
  for (const link of find("sidebar").querySelectorAll("nav a")) {
    link.ariaCurrent = link.getAttribute("href") === path ? "page" : null
  }
  find("view").append(...view.content)
  scrollTo(0, 0)
  if (latest) view.show?.(latest.overview)
  poll(signal, INTERVAL_MS, () => loadOverview(view, signal), showOffline)
  const load = async () => {
    await view.load?.()
    update(find("failure"))
  }
  poll(signal, view.intervalMs, load, cause =>
    update(find("failure"), `Cannot load this page: ${cause}`),
  )
}

/**
 * Repeats a task while the tab is visible. Without an interval, only until it succeeds.
 * @param {AbortSignal} signal @param {number | undefined} intervalMs
 * @param {() => Promise<void>} task @param {(cause: string) => void} showFailure
 */
async function poll(signal, intervalMs, task, showFailure) {
  while (!signal.aborted) {
    try {
      await task()
      if (!intervalMs) return
    } catch (error) {
      if (signal.aborted) return
      if (error instanceof RequestError && error.status === 401) {
        return signOut("The server does not accept this token.")
      }
      showFailure(/** @type {Error} */ (error).message)
    }
    await new Promise(done => setTimeout(done, intervalMs ?? INTERVAL_MS))
    if (document.hidden) {
      await new Promise(done => document.addEventListener("visibilitychange", done, { once: true }))
    }
  }
}

/** @param {View} view @param {AbortSignal} signal */
async function loadOverview(view, signal) {
  /** @type {Overview} */
  const overview = await request("overview", { signal })
  latest = { overview, time: Date.now() }
  remember(overview.nodes)
  update(find("offline"))
  update(find("verdict"), badge(overview.verdict, verdictTone(overview.verdict)))
  update(find("node"), `Served by node ${overview.node}`)
  view.show?.(overview)
}

/** An old state must not look current. @param {string} cause */
function showOffline(cause) {
  const node = latest ? `Node ${latest.overview.node}` : "The node"
  const age = latest && ` This page shows the state at ${clock(latest.time)}.`
  update(find("offline"), `${node} does not respond (${cause}).`, age)
  update(find("verdict"), badge("unknown", "bad"))
}

/** @param {string} [reason] */
function signOut(reason) {
  token.clear()
  latest = undefined
  update(find("denied"), reason)
  navigate()
}

find("view").onclick = async ({ target }) => {
  if (!(target instanceof HTMLButtonElement) || !target.dataset.post) return
  if (!confirm(target.title)) return
  const label = target.textContent
  target.disabled = true
  update(find("refusal"))
  await request(target.dataset.post, { method: "POST" }).catch(error => {
    update(find("refusal"), `${label}: ${error.message}`)
    scrollTo(0, 0)
  })
}
find("login").onsubmit = event => {
  event.preventDefault()
  const input = /** @type {HTMLInputElement} */ (find("token"))
  token.set(input.value.trim())
  input.value = ""
  navigate()
}
find("logout").onclick = () => signOut()
addEventListener("hashchange", navigate)
navigate()
