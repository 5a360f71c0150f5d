// What happened: events, newest first; reseeds and restores; and what there is to restore from.
import { backUp } from "./actions.js";
import { h } from "./dom.js";
import { moment, octets, since } from "./words.js";

const SHOWN = 12;

let unfolded = false;

export function events({ events, now }, redraw) {
  const newest = [...events].reverse();
  const list = (some) => h("ol", { class: "events" }, some.map((event) => line(event, now)));
  const rest = newest.slice(SHOWN);
  return [
    h("h2", {}, "Events ", h("small", {}, "UTC")),
    newest.length ? list(newest.slice(0, SHOWN)) : h("p", { class: "quiet" }, "None yet."),
    rest.length ? h("details", { ontoggle: (event) => {
      unfolded = event.target.open;
      redraw();
    } }, h("summary", {}, `${rest.length} earlier`), unfolded && list(rest)) : null,
  ];
}

function line(event, now) {
  return h("li", { class: event.warning ? "warning" : null },
    h("time", { datetime: event.time }, moment(event.time, now)),
    h("span", { class: "kind" }, event.kind),
    h("span", {}, event.text, event.count ? ` (${event.count} times, last at ${moment(event.last_time, now)})` : null));
}

export function past({ status }) {
  const told = [...status.reseeds, ...status.restores].sort((a, b) => b.at.localeCompare(a.at));
  if (!told.length) return null;
  return [h("h2", {}, "Reseeds and restores"), h("ul", {}, told.map((one) => h("li", {}, one.text)))];
}

function drill({ backup, at, passed, seconds, failure }, now) {
  const mark = h("strong", { class: `mark ${passed ? "good" : "bad"}` }, `restore drill ${passed ? "passed" : "failed"}`);
  return h("p", {}, mark, ` ${since(at, now)} ago: ${backup} ${passed ? `was restored in ${seconds.toFixed(1)} s` : failure}`);
}

function changeLog({ windows, unstored_seconds }, behind, now) {
  const newest = windows.at(-1);
  const unstored = unstored_seconds ? `the last ${Math.ceil(unstored_seconds)} s of writes are not stored yet` : "all writes are stored";
  const mark = h("strong", { class: `mark ${behind || !newest ? "warning" : "good"}` }, newest ? "restorable" : "no change log yet");
  if (!newest) return h("p", {}, mark);
  const earlier = windows.length > 1 ? `, and in ${windows.length - 1} earlier ${windows.length > 2 ? "windows" : "window"}` : "";
  return h("p", {}, mark, ` from ${moment(newest.since, now)} to ${moment(newest.until, now)} UTC${earlier}; ${unstored}`);
}

export function backups(view, redraw) {
  const { status, now } = view;
  if (status.backups === null) return null;
  const { newest, target, next_at, under_way, failures_in_a_row, count, last_drill, change_log } = status.backups;
  const coming = Date.parse(next_at) > now ? `is due at ${moment(next_at, now)} UTC` : "is taken as soon as a member can give it";
  return [
    h("h2", {}, "Backups"),
    newest
      ? h("p", {}, h("strong", { class: "mark good" }, "verified"), ` ${since(newest.taken_at, now)} ago: `,
        `${newest.name}, revision ${newest.revision}, ${octets(newest.size)}`)
      : h("p", { class: "mark warning" }, "none yet"),
    change_log ? changeLog(change_log, status.findings.some((one) => one.name === "change_log"), now) : null,
    last_drill ? drill(last_drill, now) : null,
    failures_in_a_row ? h("p", { class: "mark bad" }, `${failures_in_a_row} failed since`) : null,
    h("p", { class: "quiet" },
      under_way ? `${under_way.name || "A backup"} is being taken (${under_way.stage})` : `The next one ${coming}`,
      `; ${count === null ? "they go to" : `${count} in`} ${target}`),
    backUp(view, redraw),
  ];
}
