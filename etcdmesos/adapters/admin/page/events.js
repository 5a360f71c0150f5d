// The events, newest first, with filters.
import { controls, matches } from "./controls.js";
import { h } from "./dom.js";
import { counted, moment } from "./words.js";

const [FIRST, MORE] = [12, 100];
const KINDS = { order: "command", leadership: "scheduler", end: "stop" }; // where the API's name is unclear
const nameOf = (kind) => KINDS[kind] ?? kind;

const filter = { search: "", kind: "", warnings: false };
let limit = FIRST;

export function events({ events, now }, redraw) {
  const showUpTo = (count) => () => {
    limit = count;
    redraw();
  };
  const { search, select, checkbox } = controls(filter, showUpTo(FIRST));
  const kinds = [...new Set([filter.kind, ...events.map((event) => nameOf(event.kind))])].filter(Boolean).sort();
  const found = events.filter((event) =>
    ["", nameOf(event.kind)].includes(filter.kind) && (event.warning || !filter.warnings) && matches(event.text, filter.search));
  return [
    h("div", { class: "heading" }, h("h2", {}, "Events ", h("small", {}, "UTC")),
      search("search", "Search events"),
      select("kind", "Kind of event", [["", "All kinds"], ...kinds.map((kind) => [kind, kind])]),
      checkbox("warnings", "Warnings only")),
    found.length ? eventList(found.slice(-limit).reverse(), now) : h("p", { class: "quiet" }, events.length ? "No events match the filters." : "No events yet."),
    found.length > limit && h("p", { class: "more" }, `${limit} of ${counted(found.length, "event")} `,
      h("button", { type: "button", class: "plain", onclick: showUpTo(limit + MORE) }, "Show more")),
  ];
}

export function eventList(events, now) {
  return h("ol", { class: "events" }, events.map((event) => h("li", { class: event.warning ? "warning" : null },
    h("time", { datetime: event.time }, moment(event.time, now)),
    h("span", { class: "kind" }, nameOf(event.kind)),
    h("span", {}, event.text, event.count ? ` (${event.count} times, last at ${moment(event.last_time, now)})` : null))));
}
