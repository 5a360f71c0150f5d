// Formats numbers, times and sentences.

/** A length of time in its two largest units: "3 h 12 min". */
export function duration(seconds) {
  const whole = Math.max(0, Math.round(seconds));
  const units = [["d", 86400], ["h", 3600], ["min", 60], ["s", 1]];
  const first = units.findIndex(([, size]) => whole >= size);
  if (first < 0) return "0 s";
  const [unit, size] = units[first];
  const rest = units[first + 1];
  const more = rest ? Math.floor((whole % size) / rest[1]) : 0;
  return `${Math.floor(whole / size)} ${unit}${more ? ` ${more} ${rest[0]}` : ""}`;
}

/** How long ago the time `text` was.  After the first minute, seconds are left out. */
export function since(text, now) {
  const seconds = (now - Date.parse(text)) / 1000;
  return duration(seconds < 60 ? seconds : seconds - (seconds % 60));
}

/** "20 KiB", "1.4 GiB". */
export function bytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let step = 0;
  while (count >= 1024 && step < units.length - 1) {
    count /= 1024;
    step += 1;
  }
  return `${count < 10 ? Number(count.toFixed(2)) : Math.round(count)} ${units[step]}`;
}

/** The time of day in UTC, as in the logs.  The date is added unless it is today. */
export function moment(text, now) {
  const [day, time] = new Date(text).toISOString().split("T");
  const clock = time.slice(0, 8);
  return day === new Date(now).toISOString().slice(0, 10) ? clock : `${day.slice(5)} ${clock}`;
}

/** "1 event", "2 events". */
export const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** Adds a capital letter and a full stop where they are missing. */
export const sentence = (text) => capital(text) + (/[.?!]$/.test(text) ? "" : ".");

/** Capitalizes the first word, unless it is a name such as etcd-1. */
export function capital(text) {
  return /^(etcd\b|\w+[-.:/]\w)/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}
