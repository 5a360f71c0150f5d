// The proxies that have asked the scheduler lately.  The status lists the earliest certificate expiry first.
import { h } from "./dom.js";

const SHOWN = 5; // the others are folded away

const CERTIFICATES = {
  valid: { kind: "good", label: "valid until" },
  expiring: { kind: "warning", label: "expires" },
  expired: { kind: "bad", label: "expired" },
};

export function proxies({ status }) {
  if (!status.proxies.length) return null;
  const others = status.proxies.slice(SHOWN);
  return [
    h("h2", {}, "Proxies ", h("small", {}, `${status.proxies.length} in the last minute`)),
    h("ul", {}, status.proxies.slice(0, SHOWN).map(row)),
    others.length > 0 && h("details", {}, h("summary", {}, `${others.length} more`), h("ul", {}, others.map(row))),
  ];
}

function row(proxy) {
  return h("li", {},
    h("div", {}, h("strong", {}, proxy.host), ` (${proxy.address}), version ${proxy.version}`,
      h("div", { class: "quiet" }, `Listens on ${proxy.listen}`)),
    certificate(proxy));
}

function certificate({ certificate: state, certificate_expires_at: at }) {
  if (!at) return h("span", { class: "quiet" }, "no certificate");
  const { kind, label } = CERTIFICATES[state];
  return h("time", { class: `badge ${kind}`, datetime: at, title: at }, `certificate ${label} ${at.slice(0, 10)}`);
}
