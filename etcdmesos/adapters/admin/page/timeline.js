// The cluster's history in lanes: availability, leader, operations, and what can be restored.
import { ownBackups } from "./actions.js";
import { h } from "./dom.js";
import { period, ranges, ticks } from "./period.js";
import { pickBackup, picked, picker, pickTime, windows } from "./picker.js";
import { availability, leaders } from "./spans.js";
import { STATES, styleOf } from "./verdict.js";
import { capital, duration, moment } from "./words.js";

const OPERATIONS = ["order", "reseed", "restore", "defrag", "change", "closure", "leadership"];
const [HEIGHT, PADDING, NARROWEST] = [22, 6, 3]; // in pixels

const ruler = document.createElement("canvas").getContext("2d");
ruler.font = "12px system-ui, sans-serif"; // as `svg text` in style.css
const widthOf = (text) => ruler.measureText(text).width;

let hovered = ""; // describes what is under the pointer

export function timeline(view, redraw) {
  const { status, events, now } = view;
  const scale = scaleOf(view, redraw);
  const states = availability(view).filter(scale.overlaps);
  const lanes = {
    // Outages are drawn last, so that a short one is not covered by its neighbour.
    availability: ["planned", "unknown", "good", "warning", "bad"].map((kind) =>
      states.filter((one) => styleOf(one.state).kind === kind).map((one) => bar(scale, one, kind, styleOf(one.state).label))),
    leader: leaders(view).filter(scale.overlaps).map((one) => bar(scale, one, "term", one.member)),
    operations: events.filter((event) => OPERATIONS.includes(event.kind) && scale.contains(event.time)).map((event) =>
      h("circle", { class: event.warning ? "warning" : "unknown", cx: scale.x(Date.parse(event.time)), cy: HEIGHT / 2, r: 5,
        "aria-label": `${moment(event.time, now)}: ${event.text}` })),
    restore: status.backups && restorable(scale, view, redraw),
  };
  const hover = (event) => {
    hovered = event.target.closest("svg [aria-label]")?.getAttribute("aria-label") ?? "";
    redraw();
  };
  const legend = Object.entries(STATES).filter(([state], index) => index < 3 || states.some((one) => one.state === state));
  return [
    h("div", { class: "heading" }, h("h2", {}, "Timeline ", h("small", {}, "UTC")), ranges(view, redraw)),
    h("div", { class: "timeline", onpointerover: hover },
      Object.entries(lanes).map(([name, shapes]) => shapes && [
        h("span", {}, capital(name)),
        h("svg", { class: `lane ${name}`, height: HEIGHT, role: "group", "aria-label": capital(name) }, shapes)]),
      h("span", {}), axis(scale)),
    h("div", { class: "legend" },
      h("ul", {}, legend.map(([, { kind, label }]) => h("li", { class: kind }, label)),
        status.backups && [h("li", { class: "planned diamond" }, "backup"), h("li", { class: "warning diamond" }, "undo backup")]),
      h("p", { class: "hovered" }, hovered)),
    picker(view, redraw),
  ];
}

/** Converts between times and pixels. */
function scaleOf(view, redraw) {
  const { from, until } = period(view);
  const lane = document.querySelector(".lane");
  if (!lane) requestAnimationFrame(redraw); // its width is known once it has been drawn
  const width = lane?.clientWidth ?? 0;
  return {
    from, until, width, now: view.now,
    x: (time) => (width * (Math.min(Math.max(time, from), until) - from)) / (until - from),
    timeAt: (click) => from + ((until - from) * (click.clientX - lane.getBoundingClientRect().left)) / width,
    contains: (time) => from <= new Date(time) && new Date(time) <= until,
    overlaps: (span) => span.until >= from && span.from <= until,
  };
}

/** The label is left out unless all of it fits. */
function bar(scale, { from, until }, kind, label, attributes = {}) {
  const x = Math.min(scale.x(from), scale.width - NARROWEST);
  const width = Math.max(NARROWEST, scale.x(until) - x);
  const text = `${capital(label)} from ${moment(from, scale.now)} to ${moment(until, scale.now)} (${duration((until - from) / 1000)})`;
  return h("g", { class: kind, "aria-label": text, ...attributes },
    h("rect", { x, width, height: HEIGHT }),
    kind !== "window" && widthOf(label) + 2 * PADDING <= width && h("text", { x: x + PADDING, y: 15 }, label));
}

function axis(scale) {
  return h("svg", { class: "axis", height: HEIGHT, "aria-hidden": "true" }, ticks(scale, scale.width).map(({ time, label }) => {
    const x = scale.x(time);
    const fits = Math.min(x, scale.width - x) >= widthOf(label) / 2;
    return fits && h("g", {}, h("line", { x1: x, x2: x, y1: 0, y2: 4 }), h("text", { x, y: 17 }, label));
  }));
}

function restorable(scale, { status, now }, redraw) {
  // Undo backups are drawn last, because the next backup follows within seconds and would cover them.
  const backups = ownBackups(status).filter((one) => scale.contains(one.taken_at)).sort((a, b) => Boolean(a.undo) - Boolean(b.undo));
  return [
    windows(status).filter(scale.overlaps).map((one) =>
      bar(scale, one, "window", "restorable", { onclick: (click) => pickTime(scale.timeAt(click), one, redraw) })),
    backups.map((one) => h("path", {
      class: one.undo ? "warning" : "planned",
      d: `M${scale.x(Date.parse(one.taken_at))} 3l8 8-8 8-8-8z`,
      "aria-label": `${one.undo ? "Undo backup" : "Backup"} at ${moment(one.taken_at, now)}, revision ${one.revision}${one.reason ? ` (${one.reason})` : ""}`,
      onclick: () => pickBackup(one, redraw),
    })),
    scale.contains(picked.time) && h("line", { class: "picked", x1: scale.x(picked.time), x2: scale.x(picked.time), y1: -4, y2: HEIGHT + 4 }),
  ];
}
