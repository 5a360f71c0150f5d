// The restore picker: choose a time or a backup on the timeline, then preview the restore.
import { restore, sourceOf } from "./actions.js";
import { h } from "./dom.js";

export const picked = { time: NaN, backup: null };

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
  Object.assign(picked, { time, backup });
  const input = document.getElementById("restore-time");
  if (input) input.value = utc(time).replace("T", " ");
  redraw();
}

export function picker(view, redraw) {
  if (!view.acts || !view.status.backups) return null;
  const typed = ({ target }) => {
    const [, day, clock] = target.value.trim().match(/^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)Z?$/) ?? [];
    Object.assign(picked, { time: day ? Date.parse(`${day}T${clock}Z`) : NaN, backup: null });
    redraw();
  };
  const { hint, parameters } = choice(view.status);
  return h("div", { class: "picker" },
    view.status.backups.change_log && h("label", { class: "inline" }, "Restore to",
      h("input", { id: "restore-time", placeholder: "YYYY-MM-DD hh:mm:ss", autocomplete: "off", oninput: typed })),
    parameters && restore(view, redraw, parameters, "Preview restore"),
    h("span", { class: "quiet" }, hint));
}

function choice(status) {
  const { time, backup } = picked;
  if (backup) return { hint: `Backup ${backup.name}, revision ${backup.revision}`, parameters: sourceOf(backup, status) };
  if (!status.backups.change_log) return { hint: "To restore a backup, click it in the Restore lane." };
  if (Number.isNaN(time)) return { hint: "Click a time or a backup in the Restore lane, or type a time in UTC." };
  // The dry run decides: the newest writes may be restorable before the status shows them.
  const covered = windows(status).some((one) => one.from <= time && time <= one.until);
  return { hint: covered ? "Nothing changes until you confirm." : "This time is outside the restorable windows.", parameters: { at: `${utc(time)}Z` } };
}
