// The leased keys that a restore over a running cluster would change.  Their names need the token.
import { h } from "./dom.js";
import { account, authorization } from "./login.js";
import { request } from "./source.js";
import { capital } from "./words.js";

export const COMPARISON_TIMEOUT = 180_000; // milliseconds; the scheduler reads the backup and the whole cluster

let previous = Promise.resolve(); // the scheduler runs one comparison at a time

/** Resolves to { lines, harmless }, or to null if it is no longer `wanted()` when its turn comes. */
export function compareLeases(query, wanted) {
  previous = previous.then(async () => {
    if (!wanted()) return null;
    const { ok, body } = await request(`v1/operations/restore/leased-keys?${query}`, { headers: authorization(), signal: AbortSignal.timeout(COMPARISON_TIMEOUT) });
    if (!ok) return { lines: [`the leased keys could not be compared: ${body.detail}`], harmless: false };
    return { lines: body.lines, harmless: body.overwritten.count + body.created.count + body.deleted.count === 0 };
  });
  return previous;
}

/** Shows the result of `compareLeases`, or why there is none yet. */
export function leaseList(result) {
  const waiting = account.name === null ? "After you enter the token, you can review any leased keys that would change." : "Comparing the leased keys…";
  return h("ul", { class: "leases", "aria-live": "polite" }, (result?.lines ?? [waiting]).map((line) =>
    h("li", {}, line.startsWith("  ") ? h("code", {}, line.slice(2)) : capital(line))));
}
