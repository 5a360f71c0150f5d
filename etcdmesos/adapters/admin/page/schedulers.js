// The running schedulers, and how each standby's settings differ from the active scheduler's.
import { h } from "./dom.js";
import { sentence } from "./words.js";

export function schedulers({ status }) {
  if (!status.schedulers.length) return null;
  return [
    h("h2", {}, "Schedulers"),
    status.schedulers.map(({ host, admin, version, active, differences }) => h("div", {},
      h("p", {}, h("strong", {}, active ? "Active: " : "Standby: "), `${host} (${admin}), version ${version || "unknown"}`),
      differences.length > 0 && h("ul", { class: "findings warning" }, differences.map(({ text }) => h("li", {}, sentence(text)))))),
    status.schedulers.length === 1 && h("p", { class: "quiet" }, "There is no standby.  If this scheduler stops, repairs and backups stop."),
  ];
}
