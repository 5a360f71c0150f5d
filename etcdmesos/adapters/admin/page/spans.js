// Turns events into the spans that the timeline draws.  Each has `from` and `until` in milliseconds.

/** Old history has only the phase, and whether the cluster was serving. */
function stateOfPhase(phase, serving) {
  if (phase === "closed") return "closed";
  if (serving === undefined) return "unknown";
  if (serving) return phase === "healthy" ? "healthy" : "at_risk";
  return { bootstrapping: "starting", recovering: "unknown" }[phase] ?? "down";
}

/** The verdict's `state` over time. */
export function availability({ status, events, now }) {
  const spans = [];
  const begin = (time, state) => {
    const from = Date.parse(time);
    // An outage is detected after it began, so it replaces what was believed in between.
    while (spans.at(-1)?.from >= from) spans.pop();
    const last = spans.at(-1);
    if (last) last.until = last.state === state ? now : from;
    if (last?.state !== state) spans.push({ from, until: now, state });
  };
  let [legacy, phase] = [true, null];
  for (const { kind, time, about } of events) {
    if (kind === "availability") {
      legacy = false;
      begin(about.since || time, about.state);
    } else if (legacy && (about.phase || (phase && "quorum" in about))) {
      phase = about.phase ?? phase;
      begin(time, stateOfPhase(phase, about.quorum ?? about.serving));
    }
  }
  // A scheduler that has just started has not recorded a verdict yet.
  const { state, since } = status.verdict;
  const unrecorded = state === "unknown" && spans.at(-1)?.from < Date.parse(status.phase_since);
  if (!spans.length || unrecorded) begin(since || status.phase_since, state);
  return spans;
}

/** The `member` that was the leader.  There are gaps where none was known, or quorum was lost. */
export function leaders({ events, now }) {
  const spans = [];
  let [leader, open] = ["", null];
  const change = (time, member) => {
    if (open?.member === member) return;
    if (open) open.until = time;
    open = member ? { from: time, until: now, member } : null;
    if (open) spans.push(open);
  };
  for (const { kind, time, about } of events) {
    if (kind === "leader") leader = about.member;
    // Old history does not record that the leader is gone.
    else if (about.serving === false && ["reseeding", "lost"].includes(about.phase)) leader = "";
    const leads = kind === "leader" || (about.quorum ?? about.serving);
    if (leads !== undefined) change(Date.parse(time), leads ? leader : "");
  }
  return spans;
}
