// The verdict answers "can clients write?".  Its state decides the colour of the page.

/** `kind` is the CSS class with the state's colour. */
export const STATES = {
  healthy: { kind: "good", label: "healthy" },
  at_risk: { kind: "warning", label: "at risk" },
  down: { kind: "bad", label: "DOWN" },
  starting: { kind: "planned", label: "starting" },
  closed: { kind: "planned", label: "closed" },
  uninstalled: { kind: "unknown", label: "uninstalled" },
  unknown: { kind: "unknown", label: "unknown" },
};

export const styleOf = (state) => STATES[state] ?? STATES.unknown;

/** Older versions report only the phase, and whether the cluster is serving. */
export function stateOfPhase(phase, serving) {
  if (phase === "closed") return "closed";
  if (serving === undefined) return "unknown";
  if (serving) return phase === "healthy" ? "healthy" : "at_risk";
  return { bootstrapping: "starting", recovering: "unknown" }[phase] ?? "down";
}

/** During an upgrade, a standby may show the status of an older scheduler, which has no verdict. */
export function verdictOf(status) {
  if (status.verdict) return status.verdict;
  const state = stateOfPhase(status.phase, status.serving && !status.members.some((member) => member.alarms.length));
  return { state, label: STATES[state].label, since: status.phase_since, text: status.why };
}

/** The colour of the page.  Unacknowledged data loss is at least a warning. */
export function urgency(status) {
  const { kind } = styleOf(verdictOf(status).state);
  return status.data_loss && kind !== "bad" ? "warning" : kind;
}
