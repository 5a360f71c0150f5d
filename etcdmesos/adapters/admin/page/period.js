// The period that the timeline and the graphs show.  Times are in milliseconds.
import { h } from "./dom.js";
import { moment } from "./words.js";

const [MINUTE, HOUR, DAY] = [60e3, 3600e3, 86400e3];
const RANGES = { "10 min": 10 * MINUTE, "1 h": HOUR, "6 h": 6 * HOUR, "24 h": DAY, "7 d": 7 * DAY, "30 d": 30 * DAY };
const STEPS = [[1000, 5, 10, 15, 30], [MINUTE, 1, 2, 5, 10, 15, 30], [HOUR, 1, 2, 3, 6, 12], [DAY, 1, 2, 5, 10, 15]]
  .flatMap(([unit, ...counts]) => counts.map((count) => count * unit));
const TICK_PIXELS = 70;

let chosen = null; // a name in RANGES
let zoomed = null; // { from, until }

export function zoom(from, until) {
  zoomed = { from: Math.min(from, until - MINUTE / 2), until };
}

/** By default, the shortest range that shows how the current state began. */
export function period({ status, events, now }) {
  if (zoomed) return zoomed;
  if (chosen) return { name: chosen, from: now - RANGES[chosen], until: now };
  const began = Date.parse(status.verdict.since || status.phase_since);
  const name = Object.keys(RANGES).find((one) => RANGES[one] > 1.5 * (now - began)) ?? "30 d";
  // Leave out the time before the history starts.  Operators' commands are kept longer than other events.
  const oldest = events.find((event) => event.kind !== "order");
  const start = Math.min(oldest ? Date.parse(oldest.time) : began, now - MINUTE);
  return { name, from: Math.max(now - RANGES[name], start), until: now };
}

export function ranges(view, redraw) {
  const { name, from, until } = period(view);
  const choose = (range) => () => {
    [chosen, zoomed] = [range, null];
    redraw();
  };
  return [
    h("span", { class: "quiet" }, zoomed && [`${moment(from, view.now)} to ${moment(until, view.now)} `,
      h("button", { type: "button", class: "plain", onclick: choose(chosen) }, "Reset zoom")]),
    h("div", { class: "ranges", role: "group", "aria-label": "Time range" }, Object.keys(RANGES).map((one) =>
      h("button", { type: "button", "aria-pressed": String(one === name), onclick: choose(one) }, one))),
  ];
}

/** Round times and their labels, for an axis that is `pixels` wide. */
export function ticks({ from, until }, pixels) {
  const step = STEPS.find((one) => (pixels * one) / (until - from) >= Math.max(TICK_PIXELS, pixels / 12)) ?? STEPS.at(-1);
  const found = [];
  for (let time = Math.ceil(from / step) * step; time <= until; time += step) {
    const text = new Date(time).toISOString();
    found.push({ time, label: time % DAY ? text.slice(11, step < MINUTE ? 19 : 16) : text.slice(5, 10) });
  }
  return found;
}
