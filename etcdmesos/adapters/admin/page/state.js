// The top of the page: the cluster's state, and what is wrong with it.
import { remedy } from "./actions.js";
import { h } from "./dom.js";
import { capital, since } from "./words.js";

export const STANDBY = "standby";

/** good, warning (look at it today), bad (clients are failing) or unknown. */
export function kindOf(phase, serving) {
  if (serving === undefined) return "unknown"; // a scheduler that has yet to ask the members
  if (serving) return phase === "healthy" ? "good" : "warning";
  // A new cluster has no clients yet; while the scheduler recovers, the cluster may well serve.
  return { bootstrapping: "warning", recovering: "unknown" }[phase] ?? "bad";
}

const refusesWrites = (status) => status.members.some((member) => member.alarms.length);

export function urgency(status) {
  if (status.role === STANDBY) return "unknown";
  if (refusesWrites(status)) return "bad";
  const asking = status.reasons.some(({ reason }) => reason === "checking_members");
  const kind = kindOf(status.phase, asking ? undefined : status.serving);
  return kind === "good" && status.findings.length ? "warning" : kind;
}

/** What the cluster is called: where clients fail, that counts for more than its phase. */
export function named(status) {
  if (status.role === STANDBY) return STANDBY;
  if (refusesWrites(status)) return "refuses writes";
  if (!["degraded", "reconfiguring"].includes(status.phase) || urgency(status) !== "bad") return status.phase;
  return status.findings.some((finding) => finding.name === "no_quorum") ? "no quorum" : "does not serve";
}

const SIGNS = { good: "✓", warning: "!", bad: "✕", unknown: "?" };

const COUNTED = ["members_missing", "members_too_many", "not_serving"]; // `margin` says it

/** The main reason, and the others without the findings, which have a list of their own. */
function told(status) {
  const wrong = status.findings.map((finding) => finding.text);
  const reasons = status.reasons.filter(({ reason }, index) => !index || !COUNTED.includes(reason)).map((reason) => reason.text);
  // "All members are healthy" is no headline if there are findings.
  if (status.phase === "healthy" && wrong.length) reasons.shift();
  const [first, ...rest] = reasons;
  return { first, rest: rest.filter((text) => !wrong.includes(text)) };
}

export function state({ status, now }) {
  const kind = urgency(status);
  // How long writes have failed is part of the reason.
  const lasting = [status.phase, STANDBY].includes(named(status)) && `${named(status)} for ${since(status.phase_since, now)}`;
  const { first, rest } = told(status);
  return [
    h("h1", {}, status.cluster_name),
    h("p", { class: `phase ${kind}` }, h("span", { "aria-hidden": "true" }, SIGNS[kind]), " ",
      named(status)),
    h("p", { class: "why" }, `${capital(first)}.`),
    rest.length ? h("p", {}, `${capital(rest.join("; "))}.`) : null,
    h("p", { class: "quiet" }, margin(status), lasting && margin(status) && " · ", lasting),
  ];
}

function margin(status) {
  if (status.role === STANDBY || !status.members.length) return null;
  const serving = status.members.filter((member) => member.serving).length;
  const spare = status.failure_tolerance;
  const more = status.serving ? `, ${spare || "no"} more may fail` : urgency(status) === "bad" ? ", no quorum" : "";
  const voters = status.members.filter((member) => member.role === "voter").length;
  const wanted = status.cluster_size === voters ? "" : `, ${status.cluster_size} ${status.cluster_size === 1 ? "is" : "are"} wanted`;
  return h("strong", {}, `${serving} of ${voters} serve${more}${wanted}`);
}

export function findings(view, redraw) {
  const { status } = view;
  // Members of a new cluster take their time.
  const usual = ["bootstrapping", "restoring"].includes(status.phase) ? "starting" : null;
  const others = status.findings.filter((finding) => finding.text !== told(status).first && finding.name !== usual);
  if (!others.length) return null;
  return [
    h("h2", {}, "Needs attention"),
    h("ul", { class: `findings ${urgency(status)}` }, others.map((finding) => h("li", {}, capital(finding.text), " ", remedy(finding, view, redraw)))),
  ];
}

export function identity({ status, acts }) {
  const facts = {
    cluster: status.cluster_id,
    generation: status.generation,
    epoch: status.epoch,
    revision: status.highest_revision,
    framework: status.framework_id,
    "Mesos master": status.master,
    "this scheduler": acts ? status.role : STANDBY,
  };
  const pages = ["v1/status", "v1/events", "backups", "healthz", "metrics"];
  return [
    h("dl", {}, Object.entries(facts).map(([name, value]) =>
      h("div", {}, h("dt", {}, name), h("dd", {}, value === "" ? "none yet" : value)))),
    h("nav", { "aria-label": "The same for programs" }, pages.map((page) => h("a", { href: page }, page))),
  ];
}
