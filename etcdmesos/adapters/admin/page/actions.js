// What an operator may order.  A button stands at what it is for, and opens a dialog that shows what
// would happen; what can lose data needs the cluster's name besides.
import { h } from "./dom.js";
import { account, authorization, logIn } from "./login.js";
import { fixed } from "./source.js";
import { capital } from "./words.js";

const known = fixed("v1/operations");

const LABELS = {
  backup: "Back up now",
  close: "Stop writes for a move",
  defrag: "Free space",
  "declare-dead": "Declare members dead",
  forget: "Forget the cluster",
  "move-in": "Move into Mesos",
  "move-leader": "Make it the leader",
  "move-out": "Move out of Mesos",
  reopen: "Allow writes again",
  reseed: "Start anew from a survivor",
  resize: "Change the size",
  restore: "Restore a backup",
  rollout: "Update members",
};
const OF_A_MEMBER = ["restart", "replace", "move-leader"];
const DANGEROUS = ["close", "declare-dead", "release", "reopen", "reseed", "restore", "forget", "uninstall"];
const CHANGING = ["healthy", "degraded", "reconfiguring"]; // phases in which members can be changed

/** Without a quorum etcd takes no changes. */
const changeable = (status) => status.serving && CHANGING.includes(status.phase);

const label = (name) => LABELS[name] ?? capital(name.replaceAll("-", " "));

let chosen = null; // { operation, told, member }, of which a menu has the member alone
let preview = null; // what the dry run said, for what is in the form now
let answer = null; // the result of the last request
let busy = false;

const panel = () => document.getElementById("dialog");

function open(what, redraw) {
  chosen = what;
  preview = answer = null;
  redraw();
  if (!panel().open) panel().showModal();
  if (chosen.operation?.dry_run) look(redraw);
}

/** A button for the operation of that name; `told` are parameters that are settled. */
function order(name, redraw, told = {}, text = label(name)) {
  const operation = known.value?.operations.find((one) => one.name === name);
  return operation && h("button", { type: "button", key: text, onclick: () => open({ operation, told }, redraw) }, text);
}

/** What may be ordered about one member. */
export function ofMember(member, { status, acts }, redraw) {
  if (!acts || !changeable(status)) return null;
  return h("button", { type: "button", "aria-label": `Change ${member.name}`, onclick: () => open({ member }, redraw) }, "Change");
}

/** What may be ordered about a finding. */
export function remedy(finding, { status, acts }, redraw) {
  if (!acts || !status.serving) return null;
  if (["nospace", "quota"].includes(finding.name)) return order("defrag", redraw);
  if (finding.name === "backup") return order("backup", redraw);
  if (finding.name === "out_of_reach") return order("replace", redraw, { member: finding.member }, `Replace ${finding.member}`);
  return null;
}

/** What may be done about the state that the cluster is in. */
export function remedies({ status, acts }, redraw) {
  if (!acts) return null;
  const stuck = !status.serving && [...CHANGING, "reseeding"].includes(status.phase);
  const found = [
    status.phase === "paused" && order("resume", redraw),
    status.phase === "closed" && order("reopen", redraw),
    status.phase === "lost" && order("restore", redraw),
    stuck && order("reseed", redraw),
    stuck && order("declare-dead", redraw),
  ].filter(Boolean);
  return found.length ? h("div", { class: "choices" }, found) : null;
}

export const backUp = ({ status, acts }, redraw) => acts && status.serving && order("backup", redraw);

/** What concerns the whole cluster. */
export function actions({ status, acts }, redraw) {
  if (!acts || known.value === null) return null; // at a standby: the leader's own page has them
  const elsewhere = [...OF_A_MEMBER, ...DANGEROUS, "backup", "restore-keys", "resume"];
  if (["paused", "closed"].includes(status.phase)) elsewhere.push("pause");
  if (!changeable(status)) elsewhere.push("rollout", "resize", "defrag", "move-out");
  if (status.outside === null) elsewhere.push("move-in");
  const names = known.value.operations.map((one) => one.name);
  return [
    h("h2", {}, "The whole cluster"),
    h("div", { class: "choices" }, names.filter((name) => !elsewhere.includes(name)).map((name) => order(name, redraw))),
    h("details", { class: "dangerous" }, h("summary", {}, "What can lose data"),
      h("div", { class: "choices" }, DANGEROUS.map((name) => order(name, redraw)))),
  ];
}

export function dialog({ status }, redraw) {
  if (chosen === null) return null;
  const close = h("button", { type: "button", key: "close", onclick: () => panel().close() }, answer?.kind === "good" || chosen.text !== undefined ? "Close" : "Cancel");
  if (chosen.text !== undefined) return [h("h2", { id: "asked" }, chosen.title), h("pre", {}, chosen.text), close];
  if (chosen.member) return menu(chosen.member, close, redraw);
  const { operation, told } = chosen;
  const title = h("h2", { id: "asked" }, label(operation.name), told.member ? `: ${told.member}` : "");
  if (answer?.kind === "good") return [title, h("p", { role: "status", class: "answer good" }, `${capital(answer.text)}.`), close];
  const fields = Object.entries(operation.parameters.properties).filter(([name]) => !(name in told));
  const refused = preview?.refused;
  return [title, h("form", { id: "action", key: operation.name, onsubmit: (event) => {
    event.preventDefault();
    ask(status, redraw);
  } },
    h("p", {}, `${operation.summary}.`),
    fields.map(([name, schema]) => field(name, schema, status, redraw)),
    preview && h("ul", { class: `preview${refused ? " refused" : ""}` }, preview.lines.map((line) => h("li", {}, capital(line)))),
    DANGEROUS.includes(operation.name) && !refused && h("label", { key: CONFIRMED }, `Type ${status.cluster_name} to confirm`,
      h("input", { name: CONFIRMED, required: true, pattern: literally(status.cluster_name), autocomplete: "off", autocapitalize: "off", spellcheck: "false" })),
    account.name === null && !refused && h("label", { key: TOKEN }, "Your token",
      h("input", { type: "password", name: TOKEN, autocomplete: "current-password", required: true }),
      h("small", {}, "from -admin-token-file; asked for once, and forgotten when you close this tab")),
    h("p", { role: "status", class: answer && "answer bad" }, answer && `${capital(answer.text)}.`),
    h("div", { class: "choices" },
      h("button", { key: "do", class: DANGEROUS.includes(operation.name) ? "do danger" : "do", disabled: busy || Boolean(refused) || (operation.dry_run && !preview) },
        label(operation.name)),
      close))];
}

function menu(member, close, redraw) {
  const wanted = OF_A_MEMBER.filter((name) => !(name === "move-leader" && (member.leader || member.role !== "voter")));
  const undo = member.leaving !== "";
  return [h("h2", { id: "asked" }, member.name), h("ul", { class: "menu" }, wanted.map((name) => {
    const { summary } = known.value.operations.find((one) => one.name === name);
    const keeps = name === "replace" && undo;
    const about = name === "move-leader" ? "The present leader hands over, without an election" : summary;
    return h("li", {}, order(name, redraw, name === "replace" ? { member: member.name, undo } : { member: member.name }, keeps ? "Keep it" : label(name)),
      h("span", {}, keeps ? "Do not replace it after all" : about));
  })), close];
}

/** Shows the end of a member's logs, for which the scheduler may want the token. */
export async function showLogs(event, member, redraw) {
  event.preventDefault();
  const title = `Logs of ${member.name}`;
  open({ title, text: "Reading …" }, redraw);
  const found = await fetch(event.target.href, { headers: account.name === null ? {} : authorization() }).catch(() => null);
  const text = found === null ? "No answer from the scheduler." : await found.text();
  if (chosen.title !== title) return;
  chosen = { title, text };
  redraw();
  const shown = panel().querySelector("pre");
  shown.scrollTop = shown.scrollHeight;
}

const CONFIRMED = "name of the cluster"; // no parameter has blanks in its name
const TOKEN = "token of the operator";
const literally = (text) => text.replace(/[^\w]/g, "\\$&").replaceAll("\\-", "-");

const NEWEST = ["", "the one with the newest data"];

/** What there is to choose from, as pairs of a value and its text; null where people write. */
function choices(name, schema, status) {
  const reasons = status.reasons.map((one) => one.reason);
  const names = status.members.map((one) => [one.name, one.name]);
  return {
    member: () => {
      if (chosen.operation.name === "move-out") return null; // it is none yet
      return schema.default === "" ? [NEWEST, ...names] : names;
    },
    members: () => status.members.filter((one) => !one.serving).map((one) => [one.name, one.name]),
    size: () => [["", "choose"], ...[1, 2, 3, 4, 5, 6, 7].filter((size) => size !== status.cluster_size).map((size) => [size, size])],
    seconds: () => [[1800, "half an hour"], [7200, "two hours"], [28800, "eight hours"], [0, "until it is resumed"]],
    // Without a place of its own for backups the scheduler needs an address.
    source: () => status.backups && [["latest", "the newest"], ...backups.map((one) => [one.name, `${one.name}, revision ${one.revision}`])],
    action: () => {
      if (reasons.includes("rolling")) return [["pause", "pause"], ["stop", "stop"], ["undo", "undo"]];
      if (reasons.includes("rollout_paused")) return [["resume", "resume"], ["stop", "stop"], ["undo", "undo"]];
      return reasons.includes("rollout_stopped") ? [["start", "start"], ["undo", "undo"]] : [["start", "start"]];
    },
  }[name]?.() ?? null;
}

/** What a choice is called, where the parameter's name does not say it. */
const CHOSEN = { action: "What to do", seconds: "How long", size: "Members", source: "Backup" };

let backups = [];

function field(name, schema, status, redraw) {
  if (name === "cluster") return null; // typed to confirm
  const found = choices(name, schema, status);
  const changed = () => chosen.operation.dry_run && look(redraw);
  const hint = h("small", {}, capital(schema.description));
  if (schema.type === "array") {
    return h("fieldset", { key: name }, h("legend", {}, capital(name)), found.length ? found.map(([value, text]) =>
      h("label", { class: "inline", key: value }, h("input", { type: "checkbox", name, value, oninput: changed }), text)) : "All members serve.");
  }
  if (schema.type === "boolean") return h("label", { class: "inline", key: name }, h("input", { type: "checkbox", name, oninput: changed }), capital(schema.description));
  if (found === null) return h("label", { key: name }, capital(name), h("input", { name, oninput: changed, placeholder: schema.default, autocomplete: "off" }), hint);
  return h("label", { key: name }, CHOSEN[name] ?? capital(name),
    h("select", { name, oninput: changed, required: found[0] !== NEWEST && found[0][0] === "" }, found.map(([value, text]) => h("option", { key: String(value), value }, text))));
}

/** The operation's parameters: those that were settled, and those in the form. */
function said(status) {
  const form = document.getElementById("action");
  const told = { ...chosen.told };
  for (const [name, schema] of Object.entries(chosen.operation.parameters.properties)) {
    const inputs = [...form.querySelectorAll(`[name="${name}"]`)];
    if (name === "cluster") told[name] = status.cluster_name;
    else if (schema.type === "array") told[name] = inputs.filter((one) => one.checked).map((one) => one.value);
    else if (!inputs.length) continue;
    else if (schema.type === "boolean") told[name] = inputs[0].checked;
    else if (inputs[0].value.trim()) told[name] = schema.type === "integer" ? Number(inputs[0].value) : inputs[0].value.trim();
  }
  return told;
}

async function look(redraw) {
  const asked = chosen;
  const { operation } = asked;
  if (operation.name === "restore" && !backups.length) {
    backups = (await request("v1/backups")).body.backups ?? [];
    redraw();
  }
  const query = new URLSearchParams(Object.entries(said({})).flatMap(([name, value]) => [value].flat().map((one) => [name, one])));
  if (operation.parameters.required.includes("members") && !query.has("members")) {
    preview = { refused: true, lines: ["choose who is dead"] };
    redraw();
    return;
  }
  const found = await request(`v1/operations/${operation.name}/dry-run?${query}`);
  if (asked !== chosen) return;
  preview = found.ok ? found.body : { refused: true, lines: [found.body.detail] };
  redraw();
}

async function ask(status, redraw) {
  const told = said(status);
  const token = document.getElementById("action").elements[TOKEN]?.value.trim();
  busy = true;
  redraw();
  const wrong = token === undefined ? "" : await logIn(token);
  const found = wrong ? { ok: false, body: { detail: wrong } } : await request(`v1/operations/${chosen.operation.name}`, {
    method: "POST",
    headers: { ...authorization(), "Content-Type": "application/json" },
    body: JSON.stringify(told),
  });
  busy = false;
  answer = found.ok ? { kind: "good", text: found.body.text } : { kind: "bad", text: found.body.detail };
  redraw();
}

async function request(path, options) {
  try {
    const found = await fetch(path, { cache: "no-store", ...options });
    return { ok: found.ok, body: await found.json() };
  } catch {
    return { ok: false, body: { detail: "No answer from the scheduler: its status shows the result" } };
  }
}
