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

/** The colour of the page.  Unacknowledged data loss is at least a warning. */
export function urgency(status) {
  const { kind } = styleOf(status.verdict.state);
  return status.data_loss && kind !== "bad" ? "warning" : kind;
}
