// The heaviest tenants and principals, and their suspension.

import { request, withQuery } from "./api.js"
import {
  action,
  badge,
  card,
  empty,
  h,
  heading,
  link,
  muted,
  stacked,
  table,
  update,
} from "./dom.js"
import { count, size } from "./format.js"

/** @param {URLSearchParams} _query @param {AbortSignal} signal @returns {View} */
export function callersView(_query, signal) {
  const [scope, body] = [muted(""), h("div", "stack", empty("Loading…"))]
  return {
    title: "Callers",
    content: [heading("Callers", scope), body],
    intervalMs: 2000,
    async load() {
      /** @type {Callers} */
      const { node, tenants, principals, suspended } = await request("callers", { signal })
      const suspensions = table(
        suspended,
        [
          ["Caller", name],
          ["", resumeButton, "action"],
        ],
        key,
      )
      update(scope, `The heaviest callers of node ${node}. Each node counts its own.`)
      update(
        body,
        suspended.length > 0 && card("Suspended in the whole cluster", suspensions),
        card("Tenants", callerTable(tenants)),
        card("Principals", callerTable(principals)),
      )
    },
  }
}

/** @param {Caller[]} callers */
function callerTable(callers) {
  if (!callers.length) return empty("This node has counted no callers.")
  /** @type {import("./dom.js").Column<Caller>[]} */
  const columns = [
    ["Caller", name],
    ["Requests/s", caller => count(caller.requests_per_second), "number"],
    ["Requests", caller => count(caller.requests), "number"],
    ["Bytes", caller => size(caller.bytes), "number"],
    ["Connections", caller => count(caller.connections), "number"],
    ["Tails", caller => count(caller.tails), "number"],
    ["Lists", caller => count(caller.lists), "number"],
    ["Refusals", refusals],
    [
      "",
      caller => (caller.suspended ? badge("suspended", "bad") : suspendButton(caller)),
      "action",
    ],
  ]
  return table(callers, columns, key)
}

/** @param {CallerName} caller */
const key = ({ tenant_id, principal }) => JSON.stringify([tenant_id, principal])

/** @param {CallerName} caller */
function name({ tenant_id, principal }) {
  const search = principal ?? tenant_id
  return stacked(link(withQuery("#/sessions", { search }), search), principal && tenant_id)
}

/** @param {Caller} caller */
function refusals(caller) {
  const badges = Object.entries(caller.refusals).map(([cause, number]) =>
    badge(`${cause.replaceAll("_", " ")}: ${count(number)}`, "warn"),
  )
  return badges.length ? h("div", "badges", badges) : muted("none")
}

/** @param {CallerName} caller */
const suspendButton = caller =>
  order("Suspend", caller, "All nodes refuse its requests and end its streams.")

/** @param {CallerName} caller */
const resumeButton = caller => order("Resume", caller, "This ends the suspension on all nodes.")

/** @param {string} verb @param {CallerName} caller @param {string} effect */
function order(verb, { tenant_id: tenant, principal }, effect) {
  const subject = principal ? `${principal} of the tenant ${tenant}` : `the whole tenant ${tenant}`
  return action(
    verb,
    withQuery(verb.toLowerCase(), { tenant, principal }),
    `${verb} ${subject}? ${effect}`,
  )
}
