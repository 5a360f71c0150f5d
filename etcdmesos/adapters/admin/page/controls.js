// Filter controls.  Each stores its value in `state[name]`, and then calls `changed`.
import { h } from "./dom.js";

export function controls(state, changed) {
  const bound = (name, property) => ({
    name,
    key: name,
    [`.${property}`]: state[name],
    oninput: (event) => {
      state[name] = event.target[property];
      changed(name);
    },
  });
  return {
    /** `options` are pairs of a value and its text. */
    select: (name, label, options) => h("select", { ...bound(name, "value"), "aria-label": label },
      options.map(([value, text]) => h("option", { value }, text))),
    search: (name, label) => h("input", { ...bound(name, "value"), type: "search", placeholder: label, "aria-label": label }),
    checkbox: (name, label) => h("label", { class: "inline" }, h("input", { type: "checkbox", ...bound(name, "checked") }), label),
  };
}

/** Whether `text` contains every word of `search`, in any case. */
export function matches(text, search) {
  return search.toLowerCase().split(/\s+/).every((word) => text.toLowerCase().includes(word));
}
