// The first page: problems, then load, nodes and background work.

import { chart } from "./charts.js"
import { card, facts, h, heading, stacked, tabs, update } from "./dom.js"
import { compact, count, plural } from "./format.js"
import { nodeTable } from "./nodes.js"
import { problemList } from "./problems.js"

/** How many intervals a node keeps. */
const POINTS = 60

const sum = (/** @type {number[]} */ numbers) => numbers.reduce((all, one) => all + one, 0)

/** @param {URLSearchParams} query @param {AbortSignal} signal @returns {View} */
export function overviewView(query, signal) {
  const isHour = query.get("range") === "hour"
  const [problems, tiles, rest] = [
    h("ul", { id: "problems" }),
    h("div", "tiles"),
    h("div", "stack"),
  ]
  const rate = chart("Events appended", "/s", [["All nodes", "--accent"]], signal)
  const latency = chart(
    "Append latency of the slowest node",
    " ms",
    [
      ["p99", "--second"],
      ["p50", "--accent"],
    ],
    signal,
  )
  const ranges = h("div")
  const charts = h("div", "pair", rate.element, latency.element)
  return {
    title: "Overview",
    content: [heading("Overview", ranges), problems, tiles, charts, rest],
    show(overview) {
      const { nodes, leaders } = overview
      const { times, rates, p50, p99 } = combine(nodes, isHour)
      rate.plot.setData([times, rates])
      latency.plot.setData([times, p99, p50])
      const [lastRate, lastP99] = [rates[POINTS - 1], p99[POINTS - 1]]
      const ready = nodes.filter(node => node.state === "ready")
      update(
        ranges,
        tabs([
          ["10 minutes", "#/", !isHour],
          ["1 hour", "#/?range=hour", isHour],
        ]),
      )
      update(problems, problemList(overview))
      update(
        tiles,
        facts({
          "Events per second": lastRate === null ? "–" : compact(lastRate),
          "Append p99": lastP99 === null ? "–" : `≤ ${compact(lastP99)} ms`,
          "Open tails": count(sum(nodes.map(node => node.report?.tails ?? 0))),
          "Nodes ready": `${ready.length} / ${nodes.length}`,
          "Groups with a leader": `${leaders.filter(Boolean).length} / ${leaders.length}`,
        }),
      )
      update(rest, card("Nodes", nodeTable(nodes)), card("Cluster", clusterFacts(overview)))
    },
  }
}

/**
 * Adds the nodes' events, and takes their highest latency.
 * @param {ClusterNode[]} nodes @param {boolean} isHour
 */
function combine(nodes, isHour) {
  const seconds = isHour ? 60 : 10
  const histories = nodes.map(
    ({ report }) => (isHour ? report?.minutes : report?.ten_seconds) ?? [],
  )
  const points = Array.from({ length: POINTS }, (_, index) =>
    histories.map(it => it.at(index - POINTS)).filter(it => it !== undefined),
  )
  const highest = (/** @type {1 | 2} */ field) =>
    points.map(all => Math.max(0, ...all.map(it => it[field] ?? 0)) || null)
  const now = Math.floor(Date.now() / 1000)
  return {
    times: points.map((_, index) => now - (POINTS - 1 - index) * seconds),
    rates: points.map(all => (all.length ? sum(all.map(([events]) => events)) / seconds : null)),
    p50: highest(1),
    p99: highest(2),
  }
}

/** @param {Overview} overview */
function clusterFacts(overview) {
  const archives = overview.archives.map(({ place, pending_events: pending, advice }) => {
    const backlog = pending === null ? "Backlog unknown" : `${plural(pending, "event")} to copy`
    return stacked(place, advice ? `${backlog}; ${advice}` : backlog)
  })
  const minutes = overview.nodes.flatMap(node => node.report?.minutes ?? [])
  const unlessZero = (/** @type {number | undefined} */ number) => (number ? count(number) : null)
  return facts({
    Archive: archives.length ? h("div", {}, archives) : "None: the nodes keep all events",
    "Deleted sessions to erase": count(overview.deletions_pending ?? 0),
    "Slow readers dropped, last hour": count(sum(minutes.map(minute => minute[3]))),
    "Groups moving": unlessZero(overview.groups_moving - overview.groups_without_leader),
    "Doubling of the groups": overview.groups_doubling && "In progress",
    "Groups that depend on one zone": unlessZero(overview.groups_lost_with_a_zone),
    "Groups without a leader": overview.leaders
      .flatMap((it, group) => (it ? [] : group))
      .join(", "),
  })
}
