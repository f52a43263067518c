// The nodes and their cores.

import { withQuery } from "./api.js"
import {
  action,
  badge,
  card,
  empty,
  facts,
  h,
  heading,
  meter,
  stacked,
  table,
  update,
} from "./dom.js"
import { count, duration, size } from "./format.js"

/** @type {Record<string, Tone | undefined>} */
const TONES = { ready: "good", starting: "warn", draining: "warn" }

/** @returns {View} */
export function nodesView() {
  const body = h("div", "stack")
  /** @type {ClusterNode[]} */
  let previous = []
  return {
    title: "Nodes",
    content: [heading("Nodes"), body],
    show(overview) {
      const { nodes } = overview
      const cards = nodes.map(node =>
        nodeCard(
          node,
          previous.find(it => it.node === node.node),
        ),
      )
      update(body, h("section", "card", nodeTable(overview)), h("div", "pair", cards))
      previous = nodes
    },
  }
}

/** @param {Overview} overview */
export function nodeTable({ nodes, groups_without_leader: leaderless }) {
  // Only leaders report their groups' members, and what each of them lacks.
  const groups = (/** @type {ClusterNode} */ node) =>
    leaderless && !node.report ? "–" : `${node.leads} of ${node.groups}`
  const element = table(nodes, [
    [
      "Node",
      ({ node, address, zone }) => stacked(node, [address, zone].filter(Boolean).join(" · ")),
    ],
    ["State", stateBadge],
    ["Groups led", node => (node.data ? groups(node) : "router"), "number"],
    ["Entries behind", node => (leaderless ? "–" : count(node.lag_entries)), "number"],
    ["Disk", disk],
    ["Memory", ({ report }) => (report?.memory_bytes ? size(report.memory_bytes) : "–"), "number"],
    ["Version", ({ report }) => report?.version ?? "–"],
    ["Uptime", ({ report }) => (report?.uptime_seconds ? duration(report.uptime_seconds) : "–")],
    ["", drainButton, "action"],
  ])
  element.id = "nodes"
  return element
}

/** @param {ClusterNode} node */
function stateBadge({ state, report }) {
  return badge(state === "starting" ? `${state} (${report?.reason})` : state, TONES[state] ?? "bad")
}

/** @param {ClusterNode} node */
function disk({ report }) {
  const { disk_bytes: all, disk_free_bytes: free = 0 } = report ?? {}
  return all ? meter(100 - (100 * free) / all, `${size(free)} free`) : "–"
}

/** @param {ClusterNode} node */
function drainButton({ node, data, state }) {
  if (state === "draining") {
    return action("Undrain", withQuery("undrain", { node }), `Let ${node} lead groups again?`)
  }
  const question = `Drain ${node}? It hands over the groups that it leads, and becomes unready.`
  const canDrain = data && (state === "ready" || state === "full")
  return canDrain && action("Drain", withQuery("drain", { node }), question)
}

/** @param {ClusterNode} node @param {ClusterNode} [previous] the node in the previous overview */
function nodeCard({ node, report }, previous) {
  if (!report) return card(`Node ${node}`, empty("The node sends no report."))
  const { session_store_percent: percent, chunks_to_repack: chunks, core_loads: loads } = report
  const settings = facts({
    "Memory for sessions": percent !== undefined && meter(percent, `${percent} %`),
    IO: report.io,
    Threads: report.cores,
    "Chunks to repack": chunks ? count(chunks) : null,
  })
  const cores =
    loads &&
    table(
      loads.map((load, core) => ({ ...load, core })),
      [
        ["Core", ({ core, slow }) => [`Core ${core} `, slow && badge("short of CPU", "warn")]],
        ["CPU", ({ core }) => cpuUse(report, previous?.report ?? {}, core)],
        ["Groups led", ({ leads }) => count(leads), "number"],
        ["Sessions", ({ sessions }) => count(sessions), "number"],
        ["Tails", ({ tails }) => count(tails), "number"],
      ],
    )
  return card(`Node ${node}`, settings, cores ?? empty("The node does not report its cores."))
}

/** @param {Partial<NodeReport>} now @param {Partial<NodeReport>} before @param {number} core */
function cpuUse(now, before, core) {
  const [used, usedBefore] = [now, before].map(report => report.core_loads?.[core]?.cpu_ms ?? NaN)
  const elapsed = (now.uptime_ms ?? NaN) - (before.uptime_ms ?? NaN)
  const percent = Math.min(100, (100 * (used - usedBefore)) / elapsed)
  return elapsed > 0 && percent >= 0 ? meter(percent, `${percent.toFixed()} %`) : meter(0, "–")
}
