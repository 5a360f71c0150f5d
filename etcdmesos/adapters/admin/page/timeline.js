// The cluster's history as a picture: its health, its leaders, and the operations on it.
import { h } from "./dom.js";
import { graphs } from "./graphs.js";
import { kindOf } from "./state.js";
import { capital, duration, moment } from "./words.js";

const RANGES = { "10 min": 600, "1 h": 3600, "6 h": 21600, "24 h": 86400, "7 d": 604800, "30 d": 2592000 };
const TICKS = 4;
const OPERATIONS = ["backup", "reseed", "restore", "defrag", "change", "leadership"];
const LANES = { health: 18, leader: 46, operations: 74 };
const HEIGHT = 20;

let chosen = null;

/** The shortest range that shows how the present state began, until the reader wants another. */
function range(status, now) {
  const age = (now - Date.parse(status.phase_since)) / 1000;
  return chosen ?? Object.keys(RANGES).find((name) => RANGES[name] > 1.5 * age) ?? "30 d";
}

export function timeline({ status, events, now }, redraw) {
  const present = range(status, now);
  // Nothing is known of the time before the oldest event that is kept.  Operators' commands are kept longer.
  const oldest = events.find((event) => event.kind !== "order");
  const from = Math.max(now - RANGES[present] * 1000, Date.parse(oldest?.time ?? status.phase_since));
  const at = (time) => `${((100 * (Math.max(time, from) - from)) / (now - from)).toFixed(3)}%`;
  // An svg within the svg cuts off a label that is longer than its bar.
  const bar = (lane) => (one) => one.until > from && h("svg",
    { class: one.kind, x: at(one.from), width: width(at(one.from), at(one.until)), y: LANES[lane], height: HEIGHT },
    h("title", {}, `${one.text}, ${moment(one.from, now)} UTC, for ${duration((one.until - one.from) / 1000)}`),
    h("rect", { width: "100%", height: "100%" }),
    h("text", { x: 5, y: 14 }, one.label));
  const operations = events.filter((event) => OPERATIONS.includes(event.kind) && Date.parse(event.time) > from);
  return [
    h("h2", {}, "Timeline ", h("small", {}, "UTC")),
    h("div", { class: "ranges", role: "group", "aria-label": "How far back" }, Object.keys(RANGES).map((name) =>
      h("button", { type: "button", "aria-pressed": String(name === present), onclick: () => {
        chosen = name;
        redraw();
      } }, name))),
    h("svg", { class: "timeline", role: "img", "aria-label": "Health, leaders and operations; the events below say the same" },
      Array.from({ length: TICKS }, (_, n) => tick(n, from, now)),
      healths(status, events, now).map(bar("health")),
      leaders(events, now).map(bar("leader")),
      operations.map((event) => h("circle",
        { class: event.warning ? "warning" : "good", cx: at(Date.parse(event.time)), cy: LANES.operations + 8, r: 5 },
        h("title", {}, `${moment(event.time, now)} ${event.kind}: ${event.text}`)))),
    graphs(from, now, redraw),
  ];
}

const width = (from, until) => `${Math.max(0.2, parseFloat(until) - parseFloat(from))}%`;

function tick(number, from, now) {
  const time = from + ((now - from) * number) / TICKS;
  const x = `${(100 * number) / TICKS}%`;
  const clock = moment(time, now);
  return h("g", { class: "tick" },
    h("line", { x1: x, x2: x, y1: 0, y2: LANES.operations + HEIGHT }),
    h("text", { x, dx: 3, y: 11 }, now - from < 600000 ? clock : clock.slice(0, -3)));
}

/** The phases, each with how urgent it was. */
function healths(status, events, now) {
  const found = [];
  const begin = (from, phase, serving) => {
    if (found.length) found.at(-1).until = from;
    found.push({ from, until: now, kind: kindOf(phase, serving), phase, label: kindOf(phase, serving) === "bad" && phase === "degraded" ? "no quorum" : phase, text: capital(phase) + (serving === false ? ", not serving" : "") });
  };
  for (const { time, about } of events) {
    if (about?.phase) begin(Date.parse(time), about.phase, about.serving);
    else if (about?.quorum !== undefined && found.length) begin(Date.parse(time), found.at(-1).phase, about.quorum);
  }
  // What happened before the oldest event that is kept.
  if (!found.length) begin(Date.parse(status.phase_since), status.phase, status.serving);
  return found;
}

/** Who led while there was a quorum. */
function leaders(events, now) {
  const found = [];
  let last = null;
  let open = false;
  const end = (time) => {
    if (open) found.at(-1).until = time;
    open = false;
  };
  const begin = (time, event) => {
    end(time);
    const other = event.about.member !== last?.about.member;
    const number = (found.at(-1)?.number ?? -1) + other;
    found.push({ from: time, until: now, number, kind: `leader${number % 2 ? " other" : ""}`, label: event.about.member, text: event.text });
    [last, open] = [event, true];
  };
  for (const event of events) {
    const [time, serves] = [Date.parse(event.time), event.about?.quorum ?? event.about?.serving];
    if (event.kind === "leader") begin(time, event);
    else if (serves === false) end(time);
    else if (serves && !open && last) begin(time, last);
  }
  return found;
}
