// The cluster's statechart: the current phase and its transitions.  The phases are drawn in a ring, so
// that no line passes behind another phase.
import { h } from "./dom.js";
import { fixed } from "./source.js";

const [WIDTH, HEIGHT] = [420, 330];
const BOX = { width: 104, height: 26 };

const definition = fixed("dashboard/chart.json");

/** The position of each phase, by name. */
function ring(names) {
  return new Map(names.map((name, index) => {
    const angle = (2 * Math.PI * index) / names.length - Math.PI / 2;
    return [name, {
      x: WIDTH / 2 + ((WIDTH - BOX.width - 8) / 2) * Math.cos(angle),
      y: HEIGHT / 2 + ((HEIGHT - BOX.height - 8) / 2) * Math.sin(angle),
    }];
  }));
}

let unfolded = false;

export function statechart(view, redraw) {
  return h("details", { ontoggle: (event) => {
    unfolded = event.target.open;
    redraw();
  } }, h("summary", {}, "Scheduler state (for developers)"), unfolded && picture(view));
}

function picture({ status }) {
  if (definition.value === null) return null;
  const { phase } = status;
  const { states, transitions } = definition.value;
  const names = Object.keys(states);
  const places = ring(names);
  const next = transitions.filter((one) => one.source === phase);
  const others = transitions.filter((one) => one.source !== phase);
  return [
    h("div", { class: "chart" },
      h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": `The phase is ${phase}` },
        h("defs", {}, h("marker", { id: "head", orient: "auto", viewBox: "0 0 8 8", refX: 8, refY: 4, markerWidth: 8, markerHeight: 8 },
          h("path", { d: "M0 0 8 4 0 8z" }))),
        others.map((one) => line(places, one, false)),
        next.map((one) => line(places, one, true)),
        names.map((name) => box(places.get(name), name, states[name], name === phase))),
      h("div", {},
        h("p", {}, h("strong", {}, phase), `: ${states[phase]}`),
        h("p", { class: "quiet" }, "Possible next phases:"),
        h("ul", {}, next.map((one) => h("li", {}, "→ ", h("strong", {}, one.dest), `: ${one.why}`))))),
  ];
}

function box({ x, y }, name, meaning, lit) {
  return h("g", { class: lit ? "lit" : null },
    h("rect", { x: x - BOX.width / 2, y: y - BOX.height / 2, ...BOX, rx: 6 }, h("title", {}, meaning)),
    h("text", { x, y: y + 4 }, name));
}

function line(places, { source, dest }, lit) {
  const [from, to] = [places.get(source), places.get(dest)];
  const [dx, dy] = [from.x - to.x, from.y - to.y];
  // Where the line meets the border of the target box.
  const part = Math.min(BOX.width / 2 / Math.abs(dx || 1), BOX.height / 2 / Math.abs(dy || 1));
  return h("line", {
    class: lit ? "lit" : null,
    x1: from.x, y1: from.y, x2: to.x + part * dx, y2: to.y + part * dy,
    "marker-end": lit ? "url(#head)" : null,
  });
}
