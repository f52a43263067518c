// All feeds and subscriptions, with their lag.

import { request } from "./api.js"
import { badge, empty, h, heading, muted, stacked, table, update } from "./dom.js"
import { count, duration } from "./format.js"

/** From this lag on, `starcite status` warns too. */
const LAGGING_SECONDS = 300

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
          ["Feed", feed => stacked(feed.id, feed.type)],
          ["State", feed => stacked(badge(...state(feed)), feed.failure)],
          ["Lag", ({ lag_seconds: lag }) => (lag === null ? "–" : duration(lag)), "number"],
          ["Attempts", ({ deliveries }) => (deliveries ? count(deliveries) : "–"), "number"],
          ["Sessions", ({ pattern }) => (pattern ? h("code", {}, pattern) : "–")],
          ["Creator", feed => stacked(feed.creator, feed.tenant_id)],
        ]),
      )
    },
  }
}

/** @param {Feed} feed @returns {[string, Tone]} */
function state(feed) {
  if (feed.suspended) return ["suspended", "bad"]
  if (feed.stuck) return ["stuck", "bad"]
  if (feed.failure) return ["failing", "bad"]
  if (feed.lag_seconds === null) return ["active", "plain"]
  if (feed.lag_seconds >= LAGGING_SECONDS) return ["behind", "warn"]
  return feed.has_pending ? ["pending", "info"] : ["caught up", "good"]
}
