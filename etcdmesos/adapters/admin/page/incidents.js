// The incidents, newest first.  Each opens to the scheduler's actions and to its events.
import { h } from "./dom.js";
import { eventList } from "./events.js";
import { zoom } from "./period.js";
import { polled } from "./source.js";
import { styleOf } from "./verdict.js";
import { capital, counted, duration, moment, sentence } from "./words.js";

const opened = new Set(); // ids
let limit = 5;
let copied = null; // { report, ok }

export function incidents(view, redraw) {
  const all = polled.incidents;
  if (all === null) return null;
  return [
    h("h2", {}, "Incidents ", h("small", {}, "UTC")),
    all.length ? all.slice(-limit).reverse().map((one) => entry(one, view, redraw)) : h("p", { class: "quiet" }, "No incidents in the stored history."),
    all.length > limit && h("p", { class: "more" }, h("button", { type: "button", class: "plain", onclick: () => {
      limit = Infinity;
      redraw();
    } }, `Show all ${all.length} incidents`)),
  ];
}

const spanOf = ({ started_at, ended_at }, now) => [Date.parse(started_at), ended_at ? Date.parse(ended_at) : now];

function entry(incident, view, redraw) {
  const { id, seconds_without_writes: outage } = incident;
  const { kind, label } = styleOf(incident.severity);
  const [from, until] = spanOf(incident, view.now);
  const toggle = (event) => {
    event.preventDefault();
    if (!opened.delete(id)) opened.add(id);
    redraw();
  };
  return h("details", { class: "incident", key: id, open: opened.has(id) },
    h("summary", { onclick: toggle },
      h("span", { class: `badge ${kind}` }, label),
      h("span", {}, h("strong", {}, capital(incident.cause)),
        h("small", {}, [
          moment(from, view.now),
          `${incident.ended_at ? "lasted" : "ongoing for"} ${duration((until - from) / 1000)}`,
          incident.severity === "down" ? `${incident.exact ? "" : "at most "}${duration(outage)} without writes` : "no outage seen",
        ].join(" · "), " ", incident.data_lost && h("span", { class: "badge bad" }, "possible data loss")))),
    opened.has(id) && details(incident, view, redraw));
}

function details(incident, { events, now }, redraw) {
  const { report, actions } = incident;
  const ids = new Set(incident.events);
  const own = events.filter((event) => ids.has(event.id));
  const result = copied?.report === report ? copied : null;
  const copyReport = async () => {
    copied = { report, ok: await copy(report) };
    redraw();
  };
  const showOnTimeline = () => {
    const [from, until] = spanOf(incident, now);
    const margin = Math.max(30000, (until - from) / 4);
    zoom(from - margin, until + margin);
    redraw();
    document.getElementById("timeline").scrollIntoView();
  };
  return h("div", {},
    h("p", {}, h("strong", {}, "Data: "), sentence(incident.data)),
    h("div", {}, actions.length > 0 && [h("h3", {}, "Actions taken"), h("ol", { class: "events actions" }, actions.map(({ time, text }) =>
      h("li", {}, h("time", { datetime: time }, moment(time, now)), h("span", {}, capital(text)))))]),
    h("details", {}, h("summary", {}, counted(own.length, "event")), eventList(own, now)),
    h("div", { class: "choices" },
      h("button", { type: "button", onclick: copyReport }, "Copy for a post-mortem"),
      h("button", { type: "button", onclick: showOnTimeline }, "Show on timeline"),
      h("span", { role: "status", class: "quiet" }, result && (result.ok ? "Copied as Markdown." : "The browser blocked copying.  Select the text below."))),
    result?.ok === false && h("pre", {}, report));
}

/** Returns whether the text was copied. */
async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // Pages served over plain HTTP have no navigator.clipboard.
    const area = Object.assign(document.createElement("textarea"), { value: text, className: "aloud" });
    document.getElementById("incidents").append(area);
    area.select();
    const ok = document.execCommand("copy");
    area.remove();
    return ok;
  }
}
