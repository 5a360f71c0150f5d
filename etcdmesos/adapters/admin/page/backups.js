// The backups, the change log, and past reseeds and restores.
import { backUp, ownBackups, restore, sourceOf } from "./actions.js";
import { h } from "./dom.js";
import { bytes, counted, moment, sentence, since } from "./words.js";

let limit = 4;

export function backups(view, redraw) {
  const { status, now } = view;
  const title = h("h2", {}, "Backups");
  if (status.backups === null) return [title, h("p", { class: "quiet" }, "Backups are off.  Start the scheduler with ", h("code", {}, "-backup-url"), " to turn them on.")];
  const { newest, target, failures_in_a_row, last_drill, change_log } = status.backups;
  const facts = {
    Newest: newest ? [mark("good", "verified"), `, taken ${since(newest.taken_at, now)} ago`] : mark("warning", "none yet"),
    Failures: failures_in_a_row > 0 && mark("bad", `${failures_in_a_row} in a row`),
    Next: next(status.backups, now),
    "Change log": change_log && changeLog(change_log, status.findings.some((one) => one.name === "change_log"), now),
    "Restore drill": last_drill && drill(last_drill, now),
    Target: target,
  };
  const all = ownBackups(status);
  return [
    h("div", { class: "heading" }, title, backUp(view, redraw)),
    h("dl", { class: "facts" }, Object.entries(facts).map(([name, value]) => value && [h("dt", {}, name), h("dd", { "data-label": name }, value)])),
    h("ul", { class: "list" }, all.slice(0, limit).map((one) => entry(one, view, redraw))),
    all.length > limit && h("p", { class: "more" }, h("button", { type: "button", class: "plain", onclick: () => {
      limit = Infinity;
      redraw();
    } }, `Show all ${all.length} backups`)),
  ];
}

const mark = (kind, text) => h("strong", { class: `mark ${kind}` }, text);

function next({ under_way, next_at }, now) {
  if (under_way) return `in progress (${under_way.stage})`;
  return Date.parse(next_at) > now ? `at ${moment(next_at, now)} UTC` : "as soon as a member can provide a snapshot";
}

function drill({ backup, at, passed, seconds, failure }, now) {
  const age = ` ${since(at, now)} ago`;
  return passed ? [mark("good", "passed"), `${age}, in ${seconds.toFixed(1)} s`] : [mark("bad", "failed"), `${age}: ${backup} ${failure}`];
}

function changeLog({ windows, unstored_seconds }, behind, now) {
  const newest = windows.at(-1);
  if (!newest) return mark("warning", "nothing stored yet");
  const earlier = windows.length > 1 ? `, and in ${counted(windows.length - 1, "earlier window")}` : "";
  return [
    mark(behind ? "warning" : "good", "restorable"),
    ` from ${moment(newest.since, now)} to ${moment(newest.until, now)} UTC${earlier}.  `,
    unstored_seconds ? `The last ${Math.ceil(unstored_seconds)} s of writes are not stored yet.` : "All writes that the scheduler has seen are stored.",
  ];
}

function entry(backup, view, redraw) {
  const { name, taken_at, revision, size, reason, undo } = backup;
  return h("li", { key: name },
    h("span", {}, `${since(taken_at, view.now)} ago`, reason ? ` · ${reason} ` : " ", undo && h("span", { class: "badge warning" }, "undo backup"),
      h("small", {}, `Revision ${revision} · ${bytes(size)}`), h("small", {}, name)),
    restore(view, redraw, sourceOf(backup, view.status), "Restore"));
}

export function past({ status }) {
  const all = [...status.reseeds, ...status.restores].sort((a, b) => b.at.localeCompare(a.at));
  return all.length > 0 && [h("h2", {}, "Reseeds and restores"), h("ul", { class: "list" }, all.map((one) => h("li", {}, sentence(one.text))))];
}
