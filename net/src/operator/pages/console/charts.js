// A chart over time, drawn by uPlot.

/* global uPlot */
import { card, h } from "./dom.js"
import { clock } from "./format.js"

const HEIGHT = 200
const FONT = "12px system-ui, sans-serif"

/** A canvas cannot use the style sheet's variables. @param {string} name */
const color =
  (name, alpha = "") =>
  () =>
    getComputedStyle(document.body).getPropertyValue(name) + alpha

/**
 * @param {string} title
 * @param {(value: number) => string} withUnit
 * @param {[label: string, variable: string][]} lines with the variables of their colours
 * @param {AbortSignal} signal removes the chart
 */
export function chart(title, withUnit, lines, signal) {
  const frame = h("div", "chart")
  const axis = { stroke: color("--muted"), font: FONT, gap: 10, ticks: { show: false } }
  /** @type {uPlot.Series[]} */
  const series = lines.map(([label, variable]) => ({
    label,
    width: 2,
    stroke: color(variable),
    fill: color(variable, "18"),
    points: { show: false, size: 5, fill: color(variable), filter: isolatedPoints },
    value: (plot, _value, line, index) => {
      const value = plot.data[line].at(index ?? -1)
      return typeof value === "number" ? withUnit(value) : "–"
    },
  }))
  /** @type {uPlot.Options} */
  const options = {
    width: 0,
    height: HEIGHT,
    padding: [10, 16, 0, 0],
    legend: { markers: { stroke: (_, line) => `var(${lines[line - 1][1]})` } },
    cursor: { y: false, drag: { x: false }, sync: { key: "time" } },
    scales: { y: { range: (_plot, _min, max) => uPlot.rangeNum(0, max || 1, 0.1, true) } },
    series: [
      { label: "Time", value: (_, time) => (time ? clock(time * 1000) : "latest") },
      ...series,
    ],
    axes: [
      {
        ...axis,
        size: 30,
        space: 60,
        grid: { show: false },
        incrs: [60, 120, 300, 600, 900, 1800],
        values: (_, times) => times.map(time => clock(time * 1000).slice(0, 5)),
      },
      {
        ...axis,
        size: 70,
        grid: { stroke: color("--line"), width: 1 },
        values: (_, values) => values.map(withUnit),
      },
    ],
  }
  const plot = new uPlot(options, [[], ...lines.map(() => [])], frame)
  const sizes = new ResizeObserver(() => plot.setSize({ width: frame.clientWidth, height: HEIGHT }))
  sizes.observe(frame)
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plot.redraw(), {
    signal,
  })
  signal.addEventListener("abort", () => {
    sizes.disconnect()
    plot.destroy()
  })
  return { element: card(title, frame), plot }
}

/** A value without a neighbour has no line. @param {uPlot} plot @param {number} line */
function isolatedPoints(plot, line) {
  const has = (/** @type {number} */ index) => typeof plot.data[line][index] === "number"
  return [...plot.data[0].keys()].filter(index => has(index) && !has(index - 1) && !has(index + 1))
}
