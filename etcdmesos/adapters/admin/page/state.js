// The top and the bottom of the page: the verdict, what needs attention, and the key figures.
import { acknowledge, remedies, remedy } from "./actions.js";
import { h } from "./dom.js";
import { urgency } from "./verdict.js";
import { capital, counted, duration, moment, sentence, since } from "./words.js";

export function masthead({ status }) {
  const sections = ["members", "timeline", "incidents", "events", "backups"];
  return [
    h("h1", {}, h("span", {}, "etcd-mesos / "), status.cluster_name),
    h("nav", { "aria-label": "Sections" }, sections.map((id) => h("a", { href: `#${id}` }, capital(id)))),
  ];
}

export function loss(view, redraw) {
  const { data_loss } = view.status;
  // The page has its own ways to do what the text advises.
  return data_loss && [
    h("p", {}, h("strong", {}, "Possible data loss"), sentence(data_loss.text.replace(/: read etcd-mesos-ctl [^;]*/g, "")),
      "  Read the ", h("a", { href: "#incidents" }, "incidents"), "."),
    acknowledge(view, redraw),
  ];
}

const SIGNS = { good: "✓", warning: "!", bad: "✕", planned: "●", unknown: "?" };

export function state(view, redraw) {
  const { status, now } = view;
  const { verdict } = status;
  return [
    h("p", { class: "verdict" }, h("span", { "aria-hidden": "true" }, SIGNS[urgency(status)]), " ", capital(verdict.label)),
    h("div", { class: "headline" },
      h("p", { class: "why" }, sentence(verdict.text)),
      status.next && h("p", { class: "next" }, h("strong", {}, "Next: "), sentence(status.next.text), " ", countdown(status.next.at, now)),
      lostMachines(status.mark_gone),
      status.next?.details.map((text) => h("p", { class: "quiet" }, sentence(text))),
      remedies(view, redraw)),
    verdict.since !== "" && lasting(verdict.since, now),
  ];
}

/** The advice to start the machines of a lost majority.  The commands that give them up need a click. */
function lostMachines(advice) {
  return advice && [
    h("p", { class: "start-machines" }, h("strong", {}, advice.remedy ?? "Start or reconnect the silent machines.")),
    h("details", {},
      h("summary", {}, "If they cannot return"),
      h("div", { class: "mark-gone" }, h("p", {}, advice.text), advice.commands.map((command) => h("pre", {}, command)))),
  ];
}

/** How long the verdict has applied. */
function lasting(began, now) {
  return h("p", { class: "lasting" }, h("strong", {}, `for ${since(began, now)}`), ` since ${moment(began, now)} UTC`);
}

function countdown(at, now) {
  if (!at) return null;
  const left = (Date.parse(at) - now) / 1000;
  const text = left >= 1 ? `in ${duration(left)}` : left > -5 ? "now" : `${duration(-left)} overdue`;
  return h("time", { class: "countdown", datetime: at, title: `${moment(at, now)} UTC` }, text);
}

export function findings(view, redraw) {
  const { status } = view;
  // Data loss has its own banner, and it is normal that the members of a new cluster are starting.
  const hidden = ["data_loss", ["bootstrapping", "restoring"].includes(status.phase) && "starting"];
  const shown = status.findings.filter((finding) => !hidden.includes(finding.name) && finding.text !== status.next?.text);
  if (!shown.length) return null;
  return [
    h("h2", {}, "Needs attention"),
    h("ul", { class: `findings ${urgency(status) === "bad" ? "bad" : "warning"}` }, shown.map((finding) =>
      h("li", {}, sentence(finding.text), " ", remedy(finding, view, redraw)))),
  ];
}

export function tiles({ status, now }) {
  if (status.role === "standby") return null;
  const all = {
    "Members serving": servingTile(status),
    Leader: [status.leader || (status.verdict.state === "down" ? "None" : "Unknown"), `Revision ${status.highest_revision}`],
    "Newest backup": backupTile(status, now),
    "Restorable up to": windowTile(status, now),
    Security: securityTile(status),
  };
  return Object.entries(all).map(([name, tile]) =>
    tile && h("div", {}, h("dt", {}, name), h("dd", { class: "figure" }, tile[0]), h("dd", {}, tile[1])));
}

function servingTile(status) {
  const { members, cluster_size, failure_tolerance: spare } = status;
  const count = members.filter((member) => member.serving).length;
  const tolerance = spare ? `Tolerates ${counted(spare, "failure")}` : "Tolerates no failure";
  if (status.verdict.state === "unknown") return ["Unknown", `Cluster size is ${cluster_size}`];
  return [`${count} of ${Math.max(count, cluster_size)}`, status.serving ? tolerance : `Cluster size is ${cluster_size}`];
}

function backupTile({ backups }, now) {
  if (!backups) return ["None", "Backups are off"];
  const { newest } = backups;
  return newest ? [`${since(newest.taken_at, now)} ago`, `Revision ${newest.revision}`] : ["None yet", "Backups are on"];
}

function windowTile({ backups }, now) {
  const newest = backups?.change_log?.windows.at(-1);
  return newest && [moment(newest.until, now), `From ${moment(newest.since, now)} UTC`];
}

function securityTile({ security }) {
  return security && [`TLS ${security.tls}`, `Authentication ${{ true: "on", false: "off", null: "unknown" }[security.authentication]}`];
}

export function identity({ status, acts }) {
  const facts = {
    Phase: status.phase,
    "Cluster ID": status.cluster_id,
    Generation: status.generation,
    Epoch: status.epoch,
    "Framework ID": status.framework_id,
    "Mesos master": status.master,
    "This scheduler": acts ? status.role.replace("leader", "active") : "standby",
  };
  const pages = ["v1/status", "v1/incidents", "v1/events", "v1/backups", "healthz", "metrics"];
  return [
    h("dl", {}, Object.entries(facts).map(([name, value]) =>
      h("div", {}, h("dt", {}, name), h("dd", {}, value === "" ? "none yet" : value)))),
    h("nav", { "aria-label": "HTTP API" }, pages.map((page) => h("a", { href: page }, `/${page}`))),
  ];
}
