// The nodes' figures over time. A node's history ends with its process, so the page remembers it.

/** How many intervals a node keeps. */
const POINTS = 60
/** The seconds of an interval in each of a report's series. */
const SECONDS = /** @type {const} */ ({ ten_seconds: 10, minutes: 60 })

/** @typedef {keyof typeof SECONDS} Series */

/** By series and node, oldest first. @type {Map<string, { time: number, interval: Interval }[]>} */
const samples = new Map()
/** The time of the latest reports, in seconds. */
let now = 0

/** @param {ClusterNode[]} nodes */
export function remember(nodes) {
  now = Date.now() / 1000
  for (const series of /** @type {Series[]} */ (Object.keys(SECONDS))) {
    for (const { node, report } of nodes) {
      const [key, intervals] = [`${series} ${node}`, report?.[series]]
      if (!report || !intervals) continue
      const startedAt = now - (report.uptime_seconds ?? 0)
      const earlier = (samples.get(key) ?? []).filter(({ time }) => time < startedAt)
      const reported = intervals.map((interval, index) => {
        return { time: now - (intervals.length - 1 - index) * SECONDS[series], interval }
      })
      samples.set(key, [...earlier, ...reported].slice(-POINTS))
    }
  }
}

/**
 * The intervals of all nodes at each point in time, and the nodes whose past is not known.
 * @param {ClusterNode[]} nodes @param {Series} series
 */
export function recall(nodes, series) {
  const seconds = SECONDS[series]
  const times = Array.from({ length: POINTS }, (_, index) => now - (POINTS - 1 - index) * seconds)
  const points = times.map(() => /** @type {Interval[]} */ ([]))
  const indexOf = (/** @type {number} */ time) => Math.round((time - times[0]) / seconds)
  const histories = nodes.map(({ node }) => samples.get(`${series} ${node}`) ?? [])
  for (const { time, interval } of histories.flat()) points[indexOf(time)]?.push(interval)

  const starts = histories.map(([first], index) => {
    if (first) return Math.max(0, indexOf(first.time))
    return nodes[index].report ? POINTS : Infinity
  })
  // Nodes that start together can differ by an interval.
  const missing = nodes.filter((_, index) => starts[index] > Math.min(...starts) + 1)
  return { seconds, times, points, missing }
}
