// The members: a table on a wide screen, cards on a narrow one.
import { ofMember } from "./actions.js";
import { h } from "./dom.js";
import { showLogs } from "./logs.js";
import { styleOf } from "./verdict.js";
import { bytes, since } from "./words.js";

const COLUMNS = {
  Member: (member) => h("strong", {}, member.name),
  Health: health,
  Role: (member) => (member.leader ? h("strong", {}, "leader") : member.role),
  Host: (member) => (member.hostname || member.host) + (member.zone ? ` (zone ${member.zone})` : ""),
  "Client address": (member) => member.client_url.replace(/^\w+:\/\//, "") || null,
  Version: (member) => member.version || null,
  Database: database,
  "Apply lag": (member) => member.apply_lag?.toLocaleString("en"),
  Age: (member, { now }) => (member.launched_at ? since(member.launched_at, now) : null),
  Actions: (member, view, redraw) => [
    h("button", { type: "button", "aria-label": `Logs of ${member.name}`, onclick: () => showLogs(member, redraw) }, "Logs"),
    ofMember(member, view, redraw)],
};

export function members(view, redraw) {
  const { members } = view.status;
  return [
    h("h2", {}, "Members"),
    members.length
      ? h("table", {},
        h("thead", {}, h("tr", {}, Object.keys(COLUMNS).map((name) => h("th", { scope: "col" }, name)))),
        h("tbody", {}, members.map((member) => row(member, view, redraw))))
      : h("p", { class: "quiet" }, "No members."),
  ];
}

function row(member, view, redraw) {
  return h("tr", { key: member.name }, Object.entries(COLUMNS).map(([name, cell]) =>
    h("td", { "data-label": name }, cell(member, view, redraw))));
}

function health(member, { status }) {
  const mark = (kind, text) => h("span", { class: `mark ${kind}` }, text);
  const { state } = status.verdict;
  if (status.role === "standby") return mark("unknown", "unknown");
  if (member.alarms.length) return state === "closed" ? mark("planned", "read-only") : mark("bad", member.alarms.join(", "));
  if (member.serving) return mark("good", "serving");
  // In a healthy cluster, only planned work keeps a member from serving.
  return mark(state === "healthy" ? "planned" : styleOf(state).kind, whyNotServing(member, status));
}

function whyNotServing(member, status) {
  const finding = status.findings.find((one) => one.member === member.name);
  if (finding) return finding.name.replace("out_of_reach", "unreachable").replaceAll("_", " ");
  if (member.renewal) return "restarting";
  if (member.step !== "voter") return member.step;
  return status.verdict.state === "unknown" ? "unknown" : "not serving";
}

function database({ db_size: size, db_quota: quota }) {
  if (size === null) return null;
  return [
    h("meter", { "aria-label": "Quota used", min: 0, max: quota, low: 0.7 * quota, high: 0.9 * quota, optimum: 0, value: size }),
    `${bytes(size)} of ${bytes(quota)}`,
  ];
}
