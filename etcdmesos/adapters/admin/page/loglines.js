// Parses log lines: JSON from etcd, key=value or JSON from the executor, and glog from Mesos.

export const LEVELS = ["debug", "info", "warn", "error"];
const BY_INITIAL = { d: "debug", i: "info", w: "warn", e: "error", f: "error", c: "error", p: "error" };
const GLOG = /^([IWEF])\d{4} (\d\d:\d\d:\d\d\.\d{3})\d* +\d+ (\S+)\] (.*)/;
const PAIR = /([\w.-]+)=("(?:[^"\\]|\\.)*"|\S*)/g;

/** Returns { time, level, message, fields }.  A line in an unknown format has no time and no level. */
export function parse(line) {
  const glog = line.match(GLOG);
  if (glog) return { time: glog[2], level: levelOf(glog[1]), message: glog[4], fields: [["caller", glog[3]]] };
  const record = /^(at|ts)=/.test(line) ? pairs(line) : json(line);
  if (typeof record?.level !== "string") return { time: "", level: "", message: line, fields: [] };
  const { ts, at, level, msg, said, what, where, caller, ...rest } = record;
  const time = new Date(typeof ts === "number" ? 1000 * ts : text(ts ?? at));
  return {
    time: Number.isNaN(time.getTime()) ? "" : time.toISOString().slice(5, 23).replace("T", " "),
    level: levelOf(level),
    message: [msg, said, what].filter(Boolean).map(text).join(": "),
    fields: Object.entries({ ...rest, where, caller }).filter(([, value]) => value !== undefined).map(([name, value]) => [name, text(value)]),
  };
}

const text = (value) => (typeof value === "string" ? value : JSON.stringify(value));
const levelOf = (name) => (name === "dpanic" ? "error" : BY_INITIAL[name.charAt(0).toLowerCase()] ?? "");

function pairs(line) {
  return Object.fromEntries([...line.matchAll(PAIR)].map(([, name, value]) => [name, value.startsWith('"') ? json(value) ?? value : value]));
}

function json(line) {
  try {
    return JSON.parse(line);
  } catch {
    return null;
  }
}
