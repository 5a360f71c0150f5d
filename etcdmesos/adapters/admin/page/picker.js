// The restore picker: choose a time or a backup on the timeline, then preview the restore.
import { restore, sourceOf } from "./actions.js";
import { h } from "./dom.js";

export const picked = { time: NaN, backup: null, rejected: false };

const utc = (time) => new Date(time).toISOString().slice(0, 19);

/** The periods in which the change log can restore any time. */
export function windows({ backups }) {
  return (backups.change_log?.windows ?? []).map((one) => ({ from: Date.parse(one.since), until: Date.parse(one.until) }));
}

/** Picks the nearest whole second that is inside the window. */
export function pickTime(time, { from, until }, redraw) {
  pick(1000 * Math.min(Math.max(Math.round(time / 1000), Math.ceil(from / 1000)), Math.floor(until / 1000)), null, redraw);
}

export const pickBackup = (backup, redraw) => pick(Date.parse(backup.taken_at), backup, redraw);

function pick(time, backup, redraw) {
  Object.assign(picked, { time, backup, rejected: false });
  const input = document.getElementById("restore-time");
  if (input) input.value = utc(time).replace("T", " ");
  redraw();
}

/** Reads a time in UTC, also as the page prints it: without the year, or without the day.  NaN if there is no such time. */
function parse(text, now) {
  const [year, today] = [utc(now).slice(0, 4), utc(now).slice(5, 10)];
  const [, y = year, day = today, hour, minute, second = "00"] =
    text.trim().match(/^(?:(?:(\d{4})-)?(\d\d-\d\d)[ T]+)?(\d\d?):(\d\d)(?::(\d\d))? *(?:Z|UTC)?$/i) ?? [];
  const exact = `${y}-${day}T${hour?.padStart(2, "0")}:${minute}:${second}`;
  const time = Date.parse(`${exact}Z`);
  return !Number.isNaN(time) && utc(time) === exact ? time : NaN; // Date.parse turns 30 February into March
}

export function picker(view, redraw) {
  if (!view.acts || !view.status.backups) return null;
  const typed = ({ target }) => {
    Object.assign(picked, { time: parse(target.value, view.now), backup: null, rejected: false });
    redraw();
  };
  const entered = (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault(); // the key must not reach the dialog
    picked.rejected = Number.isNaN(picked.time);
    redraw();
    document.querySelector(".picker button")?.click();
  };
  const { hint, parameters } = choice(view.status);
  return h("div", { class: "picker" },
    view.status.backups.change_log && h("label", { class: "inline" }, "Restore to",
      h("input", { id: "restore-time", placeholder: "YYYY-MM-DD hh:mm:ss", autocomplete: "off", oninput: typed, onkeydown: entered })),
    parameters && restore(view, redraw, parameters, "Preview restore"),
    h("span", { role: "status", class: picked.rejected ? "answer bad" : "quiet" }, hint));
}

function choice(status) {
  const { time, backup } = picked;
  if (backup) return { hint: `Backup ${backup.name}, revision ${backup.revision}`, parameters: sourceOf(backup, status) };
  if (!status.backups.change_log) return { hint: "To restore a backup, click it in the Restore lane." };
  if (picked.rejected) return { hint: "There is no such time.  Type it in UTC, as 2027-01-08 13:03:00, or as 13:03 for today." };
  if (Number.isNaN(time)) return { hint: "Click a time or a backup in the Restore lane, or type a time in UTC." };
  // The dry run decides: the newest writes may be restorable before the status shows them.
  const covered = windows(status).some((one) => one.from <= time && time <= one.until);
  return { hint: covered ? "Nothing changes until you confirm." : "This time is outside the restorable windows.", parameters: { at: `${utc(time)}Z` } };
}
