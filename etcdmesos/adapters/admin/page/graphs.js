// Graphs of the cluster's load, for the same period as the timeline.  uPlot draws them.
import { h, show } from "./dom.js";
import { period, ticks, zoom } from "./period.js";
import { polled } from "./source.js";
import { bytes, moment } from "./words.js";

const number = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 2 : 0 });
const GRAPHS = [
  { field: "writes_per_second", title: "Writes per second", label: "Writes", format: number, empty: 1 },
  { field: "commit_seconds", title: "Disk commit latency, p99", label: "Slowest member", format: (value) => `${number(1000 * value)} ms`, empty: 0.01 },
  { field: "db_bytes", title: "Database size", label: "Largest member", format: bytes, empty: 1024, steps: Array.from({ length: 44 }, (_, power) => 2 ** power) },
];
const HEIGHT = 140;
const LONGEST_GAP = 15000; // in milliseconds: a single late measurement does not interrupt the line

const colour = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(name);

let plots = null;
let dragging = false;
addEventListener("mouseup", () => (dragging = false));

export function drawGraphs(view, redraw) {
  if (!polled.measurements?.length || dragging) return;
  plots ??= create(redraw);
  const shown = period(view);
  const series = finest(polled.measurements, shown.from);
  GRAPHS.forEach(({ field, format }, index) => {
    const plot = plots[index];
    const [times, values] = points(series, field, shown);
    const known = values.filter((value) => value !== null);
    const width = plot.root.parentElement.clientWidth;
    plot.batch(() => {
      if (width !== plot.width) plot.setSize({ width, height: HEIGHT });
      plot.setData([times, values], false);
      plot.setScale("x", { min: shown.from, max: shown.until });
    });
    plot.setLegend({ idx: plot.cursor.idx });
    show(plot.root.closest("figure").querySelector("small"), known.length ? `peak ${format(Math.max(...known))}` : "no data");
  });
}

/** The most detailed series that has all that was measured since `from`. */
function finest(all, from) {
  const start = (series) => Date.parse(series.since);
  return all.find((series, index) =>
    start(series) <= from || all.slice(index + 1).every((coarser) => start(series) < start(coarser) + 1000 * coarser.every_seconds));
}

/** The times and the values in the period.  A null value interrupts the line. */
function points(series, field, { from, until }) {
  const [start, every] = [Date.parse(series.since), 1000 * series.every_seconds];
  const all = series[field].map((value, index) => ({ time: start + index * every, value }));
  const [times, values] = [[], []];
  let gap = [];
  for (const point of all.filter(({ time }) => time > from - every && time <= until)) {
    gap.push(point);
    if (point.value === null) continue;
    for (const { time, value } of (gap.length - 1) * every > LONGEST_GAP ? gap : [point]) {
      times.push(Math.max(time, from));
      values.push(value);
    }
    gap = [];
  }
  return [times, values];
}

function create(redraw) {
  const parent = document.getElementById("graphs");
  show(parent, GRAPHS.map(({ title }) =>
    h("figure", { class: "graph" }, h("figcaption", {}, h("h2", {}, title), h("small", {})), h("div", {}))));
  return GRAPHS.map((graph, index) => {
    const plot = new uPlot(options(graph, redraw), [[], []], parent.children[index].lastChild);
    plot.over.addEventListener("mousedown", (event) => (dragging = event.button === 0));
    return plot;
  });
}

function options({ label, format, empty, steps }, redraw) {
  const line = { stroke: colour("--grid"), width: 1 };
  const axis = { stroke: colour("--quiet"), font: "11px system-ui, sans-serif", grid: line, ticks: { ...line, size: 4 } };
  const times = (plot) => ticks({ from: plot.scales.x.min, until: plot.scales.x.max }, plot.width - 90);
  // The legend shows the value under the pointer, or else the newest one.
  const legend = (text) => (plot, value, series, index) => {
    const shown = (index === null ? plot.data?.[series].at(-1) : value) ?? null;
    return shown === null ? "no data" : text(shown);
  };
  const selected = (plot) => {
    const { left, width } = plot.select;
    if (!width) return;
    zoom(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
    for (const one of plots) one.setSelect({ width: 0, height: 0 }, false);
    requestAnimationFrame(redraw);
  };
  return {
    width: 200,
    height: HEIGHT,
    padding: [8, 26, 0, 0],
    legend: { markers: { stroke: () => "var(--link)", fill: () => "var(--area)" } },
    cursor: { y: false, sync: { key: "graphs" }, drag: { setScale: false, dist: 8 }, bind: { dblclick: () => null } },
    scales: { x: { time: false, range: (_plot, min, max) => [min, max] }, y: { range: (_plot, _min, max) => [0, 1.15 * (max || empty)] } },
    axes: [
      { ...axis, size: 24, splits: (plot) => times(plot).map((one) => one.time), values: (plot) => times(plot).map((one) => one.label) },
      { ...axis, size: 66, space: 24, ...(steps && { incrs: steps }), values: (_plot, values) => values.map(format) },
    ],
    series: [
      { label: "Time", value: legend((time) => moment(time, Date.now())) },
      { label, value: legend(format), stroke: colour("--link"), fill: colour("--area"), width: 1.5, points: { size: 4, fill: colour("--link") } },
    ],
    hooks: { setSelect: [selected] },
  };
}
