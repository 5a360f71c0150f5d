// The steps of the operation in progress.
import { h } from "./dom.js";
import { capital } from "./words.js";

const SIGNS = { done: "✓", now: "●", next: "○" };
const SPOKEN = { done: "done: ", now: "now: ", next: "" };

export function progress({ status }) {
  if (!status.under_way) return null;
  return [
    h("h2", {}, capital(status.under_way.what)),
    h("ol", { class: "steps" }, status.under_way.steps.map((step) =>
      h("li", { class: step.state, "aria-current": step.state === "now" && "step" },
        h("span", { "aria-hidden": "true" }, SIGNS[step.state]),
        h("span", { class: "aloud" }, SPOKEN[step.state]),
        capital(step.text)))),
  ];
}
