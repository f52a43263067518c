// All feeds and subscriptions, with their lag.

import { request } from "./api.js"
import { badge, empty, h, heading, muted, stacked, table, update, withCode } from "./dom.js"
import { count, duration } from "./format.js"

/** From this lag on, `starcite status` warns too. */
const LAGGING_SECONDS = 300

/** @type {Record<string, string | undefined>} */
const REMEDIES = {
  revoked: "Send its `PUT` request again with a valid token, or delete it.",
  suspended: "Resume its creator or its tenant on the page Callers.",
  not_a_service: "Only services may have subscriptions. Delete it with a service's token.",
  stuck: "Look for the error in its worker's log.",
  failing: "Repair its webhook, or delete it.",
  behind: "Start its worker, make the worker faster, or delete the feed if it is unused.",
}

/** @param {URLSearchParams} _query @param {AbortSignal} signal @returns {View} */
export function feedsView(_query, signal) {
  const body = h("section", "card", empty("Loading…"))
  return {
    title: "Feeds",
    content: [
      heading("Feeds", muted("Feeds and subscriptions of all tenants, worst first.")),
      body,
    ],
    // The server reads each feed's state for this request.
    intervalMs: 10_000,
    async load() {
      /** @type {{ feeds: Feed[] }} */
      const { feeds } = await request("feeds", { signal })
      if (!feeds.length) return update(body, empty("No client has created a feed."))
      const fails = (/** @type {Feed} */ feed) => Number(state(feed)[1] === "bad")
      feeds.sort((a, b) => fails(b) - fails(a) || (b.lag_seconds ?? 0) - (a.lag_seconds ?? 0))
      update(
        body,
        table(feeds, [
          ["Feed", feed => stacked(feed.id, [feed.type, target(feed)].filter(Boolean).join(" · "))],
          ["State", stateCell],
          ["Lag", lag, "number"],
          ["Attempts", ({ deliveries }) => (deliveries ? count(deliveries) : "–"), "number"],
          ["Sessions", ({ pattern }) => (pattern ? h("code", {}, pattern) : "–")],
          ["Creator", feed => stacked(feed.creator, feed.tenant_id)],
        ]),
      )
    },
  }
}

/** The server omits a URL's path, which can hold a secret. @param {Feed} feed */
const target = feed => feed.webhook_origin && `${feed.webhook_origin}/…`

/** @param {Feed} feed */
function lag({ lag_seconds: seconds, stop_reason }) {
  if (seconds !== null) return duration(seconds)
  return stop_reason ? "unknown" : "–"
}

/** @param {Feed} feed */
function stateCell(feed) {
  const [name, tone] = state(feed)
  const remedy = REMEDIES[feed.stop_reason ?? name]
  const advice = remedy && h("p", "remedy", h("b", {}, "What to do: "), withCode(remedy))
  return stacked(badge(name, tone), h("div", {}, feed.failure, advice))
}

/** @param {Feed} feed @returns {[string, Tone]} */
function state(feed) {
  if (feed.stop_reason) return ["stopped", "bad"]
  if (feed.stuck) return ["stuck", "bad"]
  if (feed.failure) return ["failing", "bad"]
  if (feed.lag_seconds === null) return ["active", "plain"]
  if (feed.lag_seconds >= LAGGING_SECONDS) return ["behind", "warn"]
  return feed.has_pending ? ["pending", "info"] : ["caught up", "good"]
}
