// Draws the page.  Each section is a function of the view: the status, the events and the time.
import { actions, dialog } from "./actions.js";
import { backups, past } from "./backups.js";
import { h, show } from "./dom.js";
import { events } from "./events.js";
import { drawGraphs } from "./graphs.js";
import { incidents } from "./incidents.js";
import { login } from "./login.js";
import { logs } from "./logs.js";
import { members } from "./members.js";
import { progress } from "./progress.js";
import { proxies } from "./proxies.js";
import { schedulers } from "./schedulers.js";
import { active, follow, isStandby, own } from "./source.js";
import { findings, identity, loss, masthead, state, tiles } from "./state.js";
import { statechart } from "./statechart.js";
import { timeline } from "./timeline.js";
import { urgency } from "./verdict.js";
import { duration } from "./words.js";

const SECTIONS = {
  masthead, login, loss, state, findings, progress, tiles, members, timeline, incidents, events, schedulers,
  proxies, backups, actions, past, statechart, identity, dialog, logs,
};
const STALE_SECONDS = 13;

function draw() {
  const source = isStandby() && active.status ? active : own;
  const age = (performance.now() - source.heard) / 1000;
  const stale = source.lost || age > STALE_SECONDS;
  const { status } = source;
  show(document.getElementById("connection"), stale && [
    `No answer from the ${source === own ? "" : "active "}scheduler${status ? ` for ${duration(age)}` : ""}.`,
    status && "  This page shows the last known status.",
  ]);
  if (status === null) return;
  show(document.getElementById("standby"), isStandby() && standby());
  const now = source.time + (stale ? 0 : age * 1000);
  const view = { status, events: source.events, now, acts: !isStandby() };
  for (const [id, section] of Object.entries(SECTIONS)) {
    show(document.getElementById(id), section(view, draw));
  }
  const kind = stale ? "unknown" : urgency(status);
  document.documentElement.dataset.state = kind;
  document.documentElement.classList.toggle("no-green", stale || Boolean(status.data_loss));
  document.title = `${status.cluster_name}: ${stale ? "no answer" : status.verdict.label}${status.data_loss ? ", possible data loss" : ""}`;
  document.querySelector("link[rel=icon]").href = icon(kind);
  drawGraphs(view, draw);
}

function standby() {
  const { holder } = own.status;
  const address = holder.match(/, admin (\S+)$/)?.[1];
  return [
    "This scheduler is a standby.",
    holder !== "" && (active.status ? `  It shows the status from the active scheduler (${holder}).` : `  The active scheduler (${holder}) has not answered.`),
    address && ["  To make changes, ", h("a", { href: `${location.protocol}//${address}/` }, "open its dashboard"), "."],
  ];
}

const COLOURS = { good: "#1a7f37", warning: "#d4820a", bad: "#d1242f", planned: "#0969da", unknown: "#6e7781" };

function icon(kind) {
  const circle = `<circle cx="8" cy="8" r="7" fill="${COLOURS[kind]}"/>`;
  const picture = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${circle}</svg>`;
  return `data:image/svg+xml,${encodeURIComponent(picture)}`;
}

setInterval(draw, 1000); // for ages and countdowns
addEventListener("resize", draw);
follow(draw);
