// The log viewer: shows the end of a member's log, and follows it.
import { controls, matches } from "./controls.js";
import { h } from "./dom.js";
import { account, authorization, logIn, tokenField } from "./login.js";
import { LEVELS, parse } from "./loglines.js";
import { request, sleep } from "./source.js";
import { counted, sentence } from "./words.js";

const MOST_LINES = 2000;
const POLL = 2000; // milliseconds
const BEHIND = 8192; // after an answer with this many bytes, more is probably waiting
const IDLE_POLLS = 5; // after this many empty answers, check whether the file was rotated

const chosen = { member: "", of: "etcd", before: false, level: "debug", search: "", follow: true };
let log = null; // what has been read of the chosen file

const panel = () => document.getElementById("logs");
const empty = () => ({ task: "", end: null, lines: [], partial: "", idle: 0, error: "", needsToken: false });

export function showLogs(member, redraw) {
  // The executor's log says why etcd is not running.
  Object.assign(chosen, { member: member.name, of: member.serving ? "etcd" : "executor", before: false, follow: true });
  panel().showModal();
  read(redraw);
}

/** Reads the chosen file until the viewer is closed or another file is chosen. */
async function read(redraw) {
  const mine = (log = empty());
  redraw();
  while (log === mine && panel().open && !mine.needsToken) {
    const behind = (chosen.follow || mine.end === null) && (await readMore(mine, redraw));
    if (!behind) await sleep(POLL);
  }
}

/** Returns whether to read again at once. */
async function readMore(mine, redraw) {
  const { member, of, before } = chosen;
  const first = mine.end === null;
  const checking = mine.idle >= IDLE_POLLS;
  const query = new URLSearchParams({ member, of, before, ...(!first && !checking && { offset: mine.end }) });
  const { ok, status, body } = await request(`v1/logs?${query}`, { headers: account.name === null ? {} : authorization() });
  Object.assign(mine, { error: ok ? "" : body.detail, needsToken: status === 401 });
  if (!ok) {
    redraw();
    return false;
  }
  const replaced = !first && (body.task !== mine.task || body.end < mine.end);
  if (replaced || checking) {
    Object.assign(mine, replaced ? empty() : { idle: 0 });
    return true;
  }
  const grown = body.end - mine.end;
  const lines = (mine.partial + body.text).split("\n");
  Object.assign(mine, { task: body.task, end: body.end, partial: lines.pop(), idle: grown ? 0 : mine.idle + 1 });
  mine.lines = [...mine.lines, ...lines.filter(Boolean).map(entry)].slice(-MOST_LINES);
  const stayAtEnd = first || atEnd();
  redraw();
  if (stayAtEnd) scrollToEnd();
  return grown >= BEHIND;
}

const list = () => panel().querySelector(".lines");
const atEnd = () => list().scrollHeight - list().scrollTop - list().clientHeight < 40;
const scrollToEnd = () => list().scrollTo(0, list().scrollHeight);

function entry(raw) {
  const { time, level, message, fields } = parse(raw);
  const row = h("li", { class: level },
    h("time", {}, time),
    h("span", { class: "level" }, level),
    h("span", {}, h("span", { class: "message" }, message), h("span", { class: "quiet" }, fields.map(([name, value]) => ` ${name}=${value}`).join(""))));
  return { level, row, text: [time, message, ...fields.map((field) => field.join("="))].join(" ") };
}

/** A line without a level passes the level filter, because it may be part of a panic or a traceback. */
const passes = ({ level, text }) => (!level || LEVELS.indexOf(level) >= LEVELS.indexOf(chosen.level)) && matches(text, chosen.search);

export function logs({ status }, redraw) {
  if (log === null) return null;
  const { select, search, checkbox } = controls(chosen, (name) => {
    if (["member", "of", "before"].includes(name)) read(redraw);
    else redraw();
    if (chosen.follow) scrollToEnd();
  });
  const names = [...new Set([...status.members.map((one) => one.name), chosen.member])];
  const all = log.partial ? [...log.lines, entry(log.partial)] : log.lines;
  const shown = all.filter(passes);
  return [
    h("div", { class: "heading" }, h("h2", { id: "logs-title" }, `Logs of ${chosen.member}`),
      h("button", { type: "button", onclick: () => panel().close() }, "Close")),
    h("div", { class: "heading" },
      select("member", "Member", names.map((name) => [name, name])),
      select("of", "Log", [["etcd", "etcd log"], ["executor", "Executor log"]]),
      select("level", "Level", [["debug", "All levels"], ["info", "Info and above"], ["warn", "Warnings and errors"], ["error", "Errors"]]),
      search("search", "Search lines"),
      checkbox("before", "Previous task"),
      checkbox("follow", "Follow")),
    h("div", {}, log.error !== "" && h("p", { role: "status", class: "answer bad" }, sentence(log.error)), log.needsToken && tokenForm(redraw)),
    h("ol", { class: "lines", tabindex: 0, "aria-label": "Log lines" }, shown.map((one) => one.row)),
    h("p", { class: "more" }, log.end === null ? !log.error && "Loading…" : `${shown.length} of ${counted(all.length, "line")} from task ${log.task}`),
  ];
}

function tokenForm(redraw) {
  const submit = async (event) => {
    event.preventDefault();
    log.error = await logIn(event.target.querySelector("input").value.trim());
    if (log.error) redraw();
    else read(redraw);
  };
  return h("form", { onsubmit: submit }, tokenField(), h("button", { class: "do" }, "Log in"));
}
