// The first page: problems, then load, nodes and background work.

import { chart } from "./charts.js"
import { card, facts, h, heading, stacked, tabs, update } from "./dom.js"
import { compact, count, latency, plural } from "./format.js"
import { recall } from "./history.js"
import { nodeTable } from "./nodes.js"
import { problemList } from "./problems.js"

const sum = (/** @type {number[]} */ numbers) => numbers.reduce((all, one) => all + one, 0)

/** @param {URLSearchParams} query @param {AbortSignal} signal @returns {View} */
export function overviewView(query, signal) {
  const isHour = query.get("range") === "hour"
  const [problems, tiles, rest] = [
    h("ul", { id: "problems" }),
    h("div", "tiles"),
    h("div", "stack"),
  ]
  const perSecond = (/** @type {number} */ events) => `${compact(events)}/s`
  const rate = chart("Events appended", perSecond, [["All nodes", "--accent"]], signal)
  const slowest = chart(
    "Append latency of the slowest node",
    latency,
    [
      ["p99", "--second"],
      ["p50", "--accent"],
    ],
    signal,
  )
  const [ranges, gaps] = [h("div"), h("p", "notice info")]
  const charts = h("div", "pair", rate.element, slowest.element)
  return {
    title: "Overview",
    content: [heading("Overview", ranges), problems, tiles, gaps, charts, rest],
    show(overview) {
      const { nodes, leaders } = overview
      const { times, rates, p50, p99, missing } = combine(nodes, isHour)
      rate.plot.setData([times, rates])
      slowest.plot.setData([times, p99, p50])
      const [lastRate, lastP99] = [rates.at(-1) ?? null, p99.at(-1) ?? null]
      const ready = nodes.filter(node => node.state === "ready")
      update(
        ranges,
        tabs([
          ["10 minutes", "#/", !isHour],
          ["1 hour", "#/?range=hour", isHour],
        ]),
      )
      update(gaps, missing.map(gapText).join(" "))
      update(problems, problemList(overview))
      update(
        tiles,
        facts({
          "Events per second": lastRate === null ? "–" : compact(lastRate),
          "Append p99": lastP99 === null ? "–" : `≤ ${latency(lastP99)}`,
          "Open tails": count(sum(nodes.map(node => node.report?.tails ?? 0))),
          "Nodes ready": `${ready.length} / ${nodes.length}`,
          "Groups with a leader": `${leaders.filter(Boolean).length} / ${leaders.length}`,
        }),
      )
      update(rest, card("Nodes", nodeTable(overview)), card("Cluster", clusterFacts(overview)))
    },
  }
}

/**
 * Adds the nodes' events, and takes their highest latency.
 * @param {ClusterNode[]} nodes @param {boolean} isHour
 */
function combine(nodes, isHour) {
  const { seconds, times, points, missing } = recall(nodes, isHour ? "minutes" : "ten_seconds")
  const highest = (/** @type {1 | 2} */ field) =>
    points.map(all => Math.max(0, ...all.map(it => it[field] ?? 0)) || null)
  return {
    times,
    missing,
    rates: points.map(all => (all.length ? sum(all.map(([events]) => events)) / seconds : null)),
    p50: highest(1),
    p99: highest(2),
  }
}

/** @param {ClusterNode} node */
const gapText = ({ node, report }) =>
  report
    ? `The charts lack node ${node} before its last start.`
    : `The charts lack node ${node}, which sends no report.`

/** @param {Overview} overview */
function clusterFacts(overview) {
  const archives = overview.archives.map(({ place, pending_events: pending, advice }) => {
    const backlog = pending === null ? "Backlog unknown" : `${plural(pending, "event")} to copy`
    return stacked(place, advice ? `${backlog}; ${advice}` : backlog)
  })
  const minutes = recall(overview.nodes, "minutes").points.flat()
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
