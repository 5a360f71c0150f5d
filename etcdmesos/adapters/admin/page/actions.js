// The operator's commands.  Each button opens a dialog, which shows the dry run if there is one.
// Commands that can lose data also send for the cluster's name.
import { h } from "./dom.js";
import { COMPARISON_TIMEOUT, compareLeases, leaseList } from "./leases.js";
import { account, authorization, logIn, tokenField } from "./login.js";
import { fixed, polled, request } from "./source.js";
import { capital, sentence } from "./words.js";

const known = fixed("v1/operations");

const LABELS = {
  backup: "Back up now",
  close: "Stop writes for a move",
  defrag: "Defragment",
  "declare-dead": "Declare members dead",
  rebuild: "Rebuild the record",
  forget: "Forget the cluster",
  "move-in": "Move into Mesos",
  "move-leader": "Make it the leader",
  "move-out": "Move out of Mesos",
  release: "Delete former members' data",
  reopen: "Allow writes again",
  reseed: "Reseed from a survivor",
  resize: "Resize",
  restore: "Restore a backup",
  rollout: "Update members",
};
const OF_A_MEMBER = ["restart", "replace", "move-leader"];
const DANGEROUS = ["close", "declare-dead", "defrag", "release", "reopen", "reseed", "restore", "rebuild", "forget", "uninstall"];
const CHANGING = ["healthy", "degraded", "reconfiguring"]; // phases in which members can be changed

/** etcd accepts no membership changes without a quorum. */
const changeable = (status) => status.serving && CHANGING.includes(status.phase);

/** A restore over a running cluster, which has no `attempts`, cannot be cancelled. */
const cancellable = (restore) => restore?.attempts !== undefined && restore.stage !== "failed";

const label = (name) => LABELS[name] ?? capital(name.replaceAll("-", " "));

// The dialog: { member } for a member's menu, or else an `operation` with its `given` parameters, `preview`, `answer`, and what it
// is `waiting` for.  Each request works on the object that it began with, so a late answer never reaches another dialog.
let chosen = null;

const panel = () => document.getElementById("dialog");

const isOpen = (mine) => mine === chosen && panel().open;

function open(what, redraw) {
  chosen = null;
  redraw(); // discards the previous form, including its confirmation
  chosen = what;
  redraw();
  if (!panel().open) panel().showModal();
  keepFocus();
  if (chosen.operation) dryRun(chosen, redraw);
}

/** The focused button may have been removed or disabled. */
function keepFocus() {
  const focused = document.activeElement;
  if (!panel().open) {
    if (focused === document.body || panel().contains(focused)) document.getElementById("state").focus({ preventScroll: true });
  } else if (!panel().contains(focused) || focused.disabled) panel().querySelector(".close").focus();
}

panel().addEventListener("close", keepFocus);

/** A button for the operation of that name; `given` has the parameters that the form does not send for. */
function button(name, redraw, given = {}, text = label(name)) {
  const operation = known.value?.operations.find((one) => one.name === name);
  return operation && h("button", { type: "button", key: text, onclick: () => open({ operation, given }, redraw) }, text);
}

/** The button that opens a member's menu. */
export function ofMember(member, { status, acts }, redraw) {
  if (!acts || !changeable(status)) return null;
  return h("button", { type: "button", "aria-label": `Manage ${member.name}`, onclick: () => open({ member }, redraw) }, "Manage");
}

/** The command that fixes a finding, if there is one. */
export function remedy(finding, { status, acts }, redraw) {
  if (acts && finding.name === "backup_target") return button("acknowledge", redraw, { finding: "backup_target" }, "Confirm this backup target");
  if (!acts || !status.serving) return null;
  if (["nospace", "quota"].includes(finding.name)) return button("defrag", redraw);
  if (finding.name === "backup") return button("backup", redraw);
  if (finding.name === "out_of_reach") return button("replace", redraw, { member: finding.member }, `Replace ${finding.member}`);
  return null;
}

const waysOut = { asked: -Infinity, accepted: [] };

/** Which of reseed and declare-dead the scheduler would accept.  Both are refused at the start of an outage. */
function acceptedWaysOut({ members }, redraw) {
  const silent = members.filter((one) => !one.serving).map((one) => `declare-dead/dry-run?members=${encodeURIComponent(one.name)}`);
  if (performance.now() - waysOut.asked > 2000) {
    waysOut.asked = performance.now();
    Promise.all(["reseed/dry-run", ...silent].map(async (path) => (await request(`v1/operations/${path}`)).body.refused === "" && path.split("/")[0]))
      .then((accepted) => Object.assign(waysOut, { accepted }))
      .then(redraw);
  }
  return ["reseed", "declare-dead"].filter((name) => waysOut.accepted.includes(name));
}

/** The commands that lead out of the current phase. */
export function remedies({ status, acts }, redraw) {
  if (!acts) return null;
  const stuck = !status.serving && status.verdict.state !== "healthy" && [...CHANGING, "reseeding"].includes(status.phase);
  if (!stuck) waysOut.accepted = [];
  const found = [
    status.phase === "paused" && button("resume", redraw),
    status.phase === "closed" && button("reopen", redraw),
    status.phase === "lost" && button("restore", redraw),
    status.reasons.some(({ reason }) => reason === "data_is_back") && button("cancel-restore", redraw),
    ...(stuck ? acceptedWaysOut(status, redraw) : []).map((name) => button(name, redraw)),
  ].filter(Boolean);
  return found.length ? h("div", { class: "choices" }, found) : null;
}

export const backUp = ({ status, acts }, redraw) => acts && status.serving && button("backup", redraw);

export const acknowledge = ({ acts }, redraw) => acts && button("acknowledge", redraw, { finding: "data_loss" });

/** What restores a backup.  An undo backup needs its log, which has the writes until the members were stopped. */
export const sourceOf = ({ name, undo, cluster_id }, status) => ({ source: name, at: undo && cluster_id !== status.cluster_id ? "end" : "" });

/** The listed backups, without those of other frameworks. */
export const ownBackups = (status) => (polled.backups ?? []).filter(({ framework }) => !framework || framework === status.framework_name);

/** A button that restores the backup `source`, or the time `at`. */
export function restore({ status, acts }, redraw, { source = "latest", at = "" }, text) {
  return acts && button("restore", redraw, { source, at, older: false, over_living: status.phase !== "lost" }, text);
}

/** The commands for the whole cluster. */
export function actions({ status, acts }, redraw) {
  if (!acts || known.value === null) return null; // a standby accepts no commands
  const elsewhere = [...OF_A_MEMBER, ...DANGEROUS, "acknowledge", "apply-config", "backup", "reset-config", "restore-keys", "resume", "revoke", "set-config", "unset-config"];
  if (["paused", "closed"].includes(status.phase)) elsewhere.push("pause");
  if (!changeable(status)) elsewhere.push("rollout", "resize", "move-out");
  if (!cancellable(status.restore)) elsewhere.push("cancel-restore");
  if (status.outside === null) elsewhere.push("move-in");
  const names = known.value.operations.map((one) => one.name);
  return [
    h("h2", {}, "Cluster operations"),
    h("div", { class: "choices" }, names.filter((name) => !elsewhere.includes(name)).map((name) => button(name, redraw))),
    h("details", { class: "dangerous" }, h("summary", {}, "Operations that can lose data"),
      h("div", { class: "choices" }, DANGEROUS.map((name) => button(name, redraw, name === "uninstall" ? { cluster: status.cluster_name } : {})))),
  ];
}

export function dialog({ status }, redraw) {
  if (chosen === null) return null;
  const { operation, given, preview, answer, waiting } = chosen;
  const close = h("button", { type: "button", key: "close", class: "close", onclick: () => panel().close() }, chosen.sent ? "Close" : "Cancel");
  if (chosen.member) return menu(chosen.member, close, redraw);
  const time = given.at !== "end" && given.at;
  const subject = given.member || time || given.source;
  const verb = given.undo ? "Keep the member" : time ? "Restore to a point in time" : label(operation.name);
  const title = h("h2", { id: "dialog-title" }, verb, subject ? `: ${subject}` : "");
  if (answer?.kind === "good") return [title, h("p", { role: "status", class: "answer good" }, sentence(answer.text)), close];
  const fields = Object.entries(operation.parameters.properties).filter(([name]) => !(name in given));
  const refused = preview?.refused;
  return [title, h("form", { id: "action", key: operation.name, "aria-busy": String(Boolean(waiting)), onsubmit: (event) => {
    event.preventDefault();
    send(chosen, status, redraw);
  } },
    h("p", {}, given.undo ? "Cancel the replacement, so that this member stays." : `${operation.summary}.`),
    status.findings.filter(({ name }) => name === given.finding).map(({ text }) => h("p", {}, sentence(text))),
    h("fieldset", { class: "fields", disabled: Boolean(chosen.sent) }, fields.map(([name, schema]) => field(name, schema, status, redraw))),
    h("ul", { class: `preview${refused ? " refused" : ""}` }, preview?.lines.map((line) => h("li", {}, capital(line))),
      changesLeases(preview) && h("li", {}, leaseList(preview.leases))),
    DANGEROUS.includes(operation.name) && !refused && h("label", { key: CONFIRMED }, `Type ${status.cluster_name} to confirm`,
      h("input", { name: CONFIRMED, required: true, pattern: literally(status.cluster_name), autocomplete: "off", autocapitalize: "off", spellcheck: "false" })),
    account.name === null && !refused && tokenField(),
    h("p", { role: "status", class: answer && "answer bad" }, answer ? sentence(answer.text) : waiting),
    h("div", { class: "choices" },
      h("button", { key: "do", class: DANGEROUS.includes(operation.name) ? "do danger" : "do", disabled: Boolean(waiting || refused) },
        verb),
      close))];
}

function menu(member, close, redraw) {
  const wanted = OF_A_MEMBER.filter((name) => !(name === "move-leader" && (member.leader || member.role !== "voter")));
  const undo = member.leaving !== "";
  return [h("h2", { id: "dialog-title" }, member.name), h("ul", { class: "menu" }, wanted.map((name) => {
    const { summary } = known.value.operations.find((one) => one.name === name);
    const keeps = name === "replace" && undo;
    const about = name === "move-leader" ? "Transfer leadership to this member, without an election" : summary;
    return h("li", {}, button(name, redraw, name === "replace" ? { member: member.name, undo } : { member: member.name }, keeps ? "Keep it" : label(name)),
      h("span", {}, keeps ? "Cancel the replacement" : about));
  })), close];
}

const CONFIRMED = "cluster name"; // has a space, so it cannot clash with a parameter
const literally = (text) => text.replace(/[^\w]/g, "\\$&").replaceAll("\\-", "-");

const NEWEST = ["", "the member with the newest data"];
const UNCHOSEN = ["", "restore them, unless that changes a running cluster's"];

/** A parameter's options, as pairs of a value and its text.  Null for a text field. */
function choices(name, schema, status) {
  const reasons = status.reasons.map((one) => one.reason);
  const names = status.members.map((one) => [one.name, one.name]);
  return {
    member: () => {
      if (chosen.operation.name === "move-out") return null; // it is not a member yet
      return schema.default === "" ? [NEWEST, ...names] : names;
    },
    members: () => {
      const former = [...status.leftovers, ...status.volumes.filter((one) => one.state !== "in use")].map((one) => one.member);
      const silent = status.members.filter((one) => !one.serving).map((one) => one.name);
      return [...new Set(chosen.operation.name === "release" ? [...former, ...silent] : silent)].map((one) => [one, one]);
    },
    size: () => [["", "choose"], ...[1, 2, 3, 4, 5, 6, 7].filter((size) => size !== status.cluster_size).map((size) => [size, size])],
    without_leased: () => [UNCHOSEN, ["true", "drop them (-without-leased=true)"], ["false", "restore the old ones (-without-leased=false)"]],
    seconds: () => [[1800, "30 minutes"], [7200, "2 hours"], [28800, "8 hours"], [0, "until you resume"]],
    // Without a backup target, the operator types a URL.
    source: () => status.backups && [["latest", "the newest"], ...ownBackups(status).map((one) => [one.name, `${one.name}, revision ${one.revision}${one.undo ? " (undo backup)" : ""}`])],
    action: () => {
      if (reasons.includes("rolling")) return [["pause", "pause"], ["stop", "stop"], ["undo", "undo"]];
      if (reasons.includes("rollout_paused")) return [["resume", "resume"], ["stop", "stop"], ["undo", "undo"]];
      return reasons.includes("rollout_stopped") ? [["start", "start"], ["undo", "undo"]] : [["start", "start"]];
    },
  }[name]?.() ?? null;
}

/** Labels for parameters whose names are unclear. */
const FIELD_LABELS = { action: "Action", at: "Point in time", seconds: "Duration", size: "Members", source: "Backup", without_leased: "Leased keys" };

function field(name, schema, status, redraw) {
  if (name === "cluster") return null; // typed to confirm
  const found = choices(name, schema, status);
  const changed = () => dryRun(chosen, redraw);
  const hint = h("small", {}, capital(schema.description));
  if (schema.type === "array") {
    return h("fieldset", { key: name }, h("legend", {}, capital(name)), found.length ? found.map(([value, text]) =>
      h("label", { class: "inline", key: value }, h("input", { type: "checkbox", name, value, oninput: changed }), text)) : "There are no members to choose from.");
  }
  if (schema.type === "boolean" && found === null) return h("label", { class: "inline", key: name }, h("input", { type: "checkbox", name, oninput: changed }), capital(schema.description));
  if (found === null) return h("label", { key: name }, FIELD_LABELS[name] ?? capital(name), h("input", { name, oninput: changed, placeholder: schema.default, autocomplete: "off" }), hint);
  // Keep the selection when the options change, as they do after a new backup.
  const selected = document.getElementById("action")?.elements[name]?.value ?? String(found[0][0]);
  return h("label", { key: name }, FIELD_LABELS[name] ?? capital(name),
    h("select", { name, oninput: changed, ".value": selected, required: ![NEWEST, UNCHOSEN].includes(found[0]) }, found.map(([value, text]) => h("option", { key: String(value), value }, text))));
}

/** The operation's parameters: the preset ones and those in the form. */
function parameters(status) {
  const form = document.getElementById("action");
  const given = { ...chosen.given };
  for (const [name, schema] of Object.entries(chosen.operation.parameters.properties)) {
    const inputs = [...form.querySelectorAll(`[name="${name}"]`)];
    if (name === "cluster") given[name] ??= status.cluster_name;
    else if (schema.type === "array") given[name] = inputs.filter((one) => one.checked).map((one) => one.value);
    else if (!inputs.length) continue;
    else if (inputs[0].type === "checkbox") given[name] = inputs[0].checked;
    else if (schema.type === "boolean" && inputs[0].value) given[name] = inputs[0].value === "true";
    else if (inputs[0].value.trim()) given[name] = schema.type === "integer" ? Number(inputs[0].value) : inputs[0].value.trim();
  }
  return given;
}

/** Previews the form's values.  A confirmation of the previous values lapses. */
async function dryRun(mine, redraw) {
  const query = new URLSearchParams(Object.entries(parameters({})).flatMap(([name, value]) => [value].flat().map((one) => [name, one])));
  const missing = mine.operation.parameters.required.find((name) => !query.has(name));
  Object.assign(mine, { query, waiting: "Checking what would happen…", answer: null });
  redraw();
  const found = missing
    ? { body: { detail: missing === "members" ? "select at least one member" : `choose the ${missing}` } }
    : await request(`v1/operations/${mine.operation.name}/dry-run?${query}`);
  if (mine.query !== query) return;
  Object.assign(mine, { waiting: null, preview: found.ok ? found.body : { refused: true, lines: [found.body.detail] } });
  redraw();
  if (changesLeases(mine.preview) && account.name !== null) reviewLeases(mine, redraw);
}

const changesLeases = (preview) => Boolean(preview?.over_living && !preview.refused);

/** Adds the leased keys to the preview. */
async function reviewLeases(mine, redraw) {
  const { preview, query } = mine;
  preview.leases = await (preview.comparison ??= compareLeases(query, () => isOpen(mine) && mine.query === query));
  redraw();
}

/** Sends the command that was confirmed, unless its dialog is closed or edited while the checks before it run. */
async function send(mine, status, redraw) {
  const { operation, preview, query } = mine;
  const given = parameters(status);
  const token = document.getElementById("action").querySelector("[type=password]")?.value.trim();
  const stands = () => isOpen(mine) && mine.query === query;
  const show = (state) => {
    Object.assign(mine, { waiting: null, answer: null, ...state });
    redraw();
    if (isOpen(mine)) keepFocus();
  };
  if (token !== undefined) {
    show({ waiting: "Checking the token…" });
    const wrong = await logIn(token);
    if (!stands()) return;
    if (wrong) return show({ answer: { kind: "bad", text: wrong } });
  }
  if (changesLeases(preview) && !preview.leases) {
    show({ waiting: "Waiting for the leased keys…" });
    await reviewLeases(mine, redraw);
    if (!stands()) return;
    if (!preview.leases.harmless) return show({ answer: { kind: "bad", text: "nothing was restored yet: review the leased keys, then confirm again" } });
  }
  show({ sent: true, waiting: "The command is sent, and can no longer be cancelled.  Waiting for the answer…" });
  const found = await request(`v1/operations/${operation.name}`, {
    method: "POST",
    headers: { ...authorization(), "Content-Type": "application/json" },
    body: JSON.stringify(given),
    ...(given.over_living && { signal: AbortSignal.timeout(COMPARISON_TIMEOUT) }),
  });
  if (found.status === 0) found.body.detail += "  Check the events to see whether the command was accepted.";
  show({ sent: found.ok, answer: found.ok ? { kind: "good", text: found.body.text } : { kind: "bad", text: found.body.detail } });
}
