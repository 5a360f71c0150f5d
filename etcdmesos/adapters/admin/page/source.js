// What schedulers say, as it comes: the stream of /v1/watch, read by hand, because EventSource hides
// the heartbeats, and without them nobody knows that a machine is gone.

const SILENCE = 12000; // milliseconds; the scheduler says something every 5 s
const PAUSE = 2000;
const MEASURED_EVERY = 15000;
const KEPT = 5000;

const nothing = {
  status: null,
  events: [],
  time: 0, // by the scheduler's clock, at `heard`
  heard: 0, // on the clock of performance.now()
  lost: false, // it did not answer when it was last asked
};

/** What the scheduler says that this page came from. */
export const own = { ...nothing };

/** What the one says that holds the cluster, while the other stands by. */
export const leader = { ...nothing };

/** How much the cluster has had to do, over the last two hours, two days and month. */
export const measured = { series: null };

export const standsBy = () => own.status?.role === "standby";

/** What stays as it is, at `path`: its `value` is null until it has come. */
export function fixed(path) {
  const found = { value: null };
  (async () => {
    while (found.value === null) {
      try {
        found.value = await (await ask({}, path)).json();
      } catch {
        await new Promise((wake) => setTimeout(wake, PAUSE));
      }
    }
  })();
  return found;
}

/** Keeps both up to date for ever, and calls `changed` whenever something is new. */
export function follow(changed) {
  forever(async () => {
    // When the stream fails, asking once tells whether the scheduler lives.
    await stream(own, changed).catch(() => null);
    await once(own, "v1");
  }, own, changed);
  forever(async () => {
    if (standsBy()) await once(leader, "dashboard/leader");
    else Object.assign(leader, nothing);
  }, leader, changed);
  measure(changed);
}

/** What cannot be had is asked for again; until then the graphs say that it is missing. */
async function measure(changed) {
  for (;;) {
    try {
      const found = await fetch(`${standsBy() ? "dashboard/leader" : "v1"}/measurements`, { cache: "no-store" });
      if (found.ok) measured.series = (await found.json()).measurements;
      changed();
    } catch {
      // The page says that there is no answer.
    }
    await new Promise((wake) => setTimeout(wake, own.status ? MEASURED_EVERY : PAUSE));
  }
}

async function forever(attempt, view, changed) {
  for (;;) {
    try {
      await attempt();
    } catch {
      view.lost = true;
    }
    changed();
    await new Promise((wake) => setTimeout(wake, PAUSE));
  }
}

/** Returns when the stream ends, and fails when it is silent or refused. */
async function stream(view, changed) {
  const last = view.events.at(-1)?.id;
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE);
  try {
    const answer = await ask(view, `v1/watch${last ? `?after=${last}` : ""}`, silence.signal);
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE);
      const messages = (text + value).split("\n\n");
      text = messages.pop();
      for (const message of messages) take(view, message);
      hear(view);
      changed();
    }
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

/** For when too many follow already, or something on the way holds streams back. */
async function once(view, base) {
  const signal = AbortSignal.timeout(SILENCE);
  const answers = await Promise.all(["status", "events"].map((path) => ask(view, `${base}/${path}`, signal)));
  const [status, { events }] = await Promise.all(answers.map((answer) => answer.json()));
  Object.assign(view, { status, events });
  hear(view);
}

async function ask(view, path, signal) {
  const answer = await fetch(path, { cache: "no-store", signal });
  if (!answer.ok) throw new Error(`${path} was answered with ${answer.status}`);
  view.time = Date.parse(answer.headers.get("date"));
  view.heard = performance.now();
  return answer;
}

function hear(view) {
  const now = performance.now();
  view.lost = false;
  view.time += now - view.heard;
  view.heard = now;
}

function take(view, message) {
  const lines = message.split("\n").map((line) => line.split(/: ?(.*)/s));
  const { event, data } = Object.fromEntries(lines);
  if (event === "status") view.status = JSON.parse(data);
  if (event === "repeat") {
    const repeated = JSON.parse(data);
    view.events = view.events.map((one) => (one.id === repeated.id ? repeated : one));
  }
  if (event !== "event") return;
  // A scheduler that begins to lead also tells what was kept, under the ids that it had.
  const told = JSON.parse(data);
  const others = view.events.filter((one) => one.id !== told.id);
  const later = others.findLastIndex((one) => one.time <= told.time) + 1;
  view.events = others.toSpliced(later, 0, told).slice(-KEPT);
}
