// Fetches the data that the page shows.  /v1/watch is parsed here because EventSource hides heartbeats,
// and the page needs them to notice that the scheduler's machine is gone.

const SILENCE = 12000; // milliseconds; the scheduler sends a heartbeat every 5 s
const PAUSE = 2000;
const KEPT = 5000; // events

const nothing = {
  status: null,
  events: [],
  time: 0, // the scheduler's clock at `heard`
  heard: 0, // performance.now() at the last answer
  lost: false, // the last request failed
};

/** The data of the scheduler that served this page. */
export const own = { ...nothing };

/** The data of the active scheduler, if a standby served this page. */
export const active = { ...nothing };

/** The lists that are not part of the stream, by their path in /v1.  Each is null until it is loaded. */
export const polled = { measurements: null, incidents: null, backups: null };

export const isStandby = () => own.status?.role === "standby";

export const sleep = (milliseconds) => new Promise((wake) => setTimeout(wake, milliseconds));

/** Sends one request to /v1.  If it fails, `body.detail` says why.  `status` is 0 if there was no answer. */
export async function request(path, options) {
  try {
    const answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(3 * SILENCE), ...options });
    return { ok: answer.ok, status: answer.status, body: await answer.json() };
  } catch {
    return { ok: false, status: 0, body: { detail: "No answer from the scheduler." } };
  }
}

/** Loads a document that never changes.  Its `value` is null until then. */
export function fixed(path) {
  const found = { value: null };
  (async () => {
    while (found.value === null) {
      try {
        found.value = await (await ask({}, path)).json();
      } catch {
        await sleep(PAUSE);
      }
    }
  })();
  return found;
}

/** Keeps all data up to date, and calls `changed` after each update. */
export function follow(changed) {
  forever(async () => {
    // If the stream fails, a single request shows whether the scheduler is still running.
    await stream(own, changed).catch(() => null);
    await once(own, "v1");
  }, own, changed);
  forever(async () => {
    if (isStandby()) await once(active, "dashboard/leader");
    else Object.assign(active, nothing);
  }, active, changed);
  poll("measurements", 15000, changed);
  poll("incidents", 5000, changed);
  poll("backups", 5000, changed);
}

/** Keeps the last list if a request fails.  A hidden tab sends no requests. */
async function poll(name, every, changed) {
  for (;;) {
    while (own.status === null || document.hidden) await sleep(100);
    const { ok, body } = await request(`${isStandby() ? "dashboard/leader" : "v1"}/${name}`);
    if (ok) polled[name] = body[name];
    changed();
    await sleep(every);
  }
}

async function forever(attempt, source, changed) {
  for (;;) {
    try {
      await attempt();
    } catch {
      source.lost = true;
    }
    changed();
    await sleep(PAUSE);
  }
}

/** Returns when the stream ends, and fails when it is silent or refused. */
async function stream(source, changed) {
  const last = source.events.at(-1)?.id;
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE);
  try {
    const answer = await ask(source, `v1/watch${last ? `?after=${last}` : ""}`, silence.signal);
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE);
      const messages = (text + value).split("\n\n");
      text = messages.pop();
      for (const message of messages) take(source, message);
      hear(source);
      changed();
    }
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

/** The fallback for when the scheduler has too many streams, or a proxy buffers them. */
async function once(source, base) {
  const signal = AbortSignal.timeout(SILENCE);
  const answers = await Promise.all(["status", "events"].map((path) => ask(source, `${base}/${path}`, signal)));
  const [status, { events }] = await Promise.all(answers.map((answer) => answer.json()));
  Object.assign(source, { status, events });
  hear(source);
}

async function ask(source, path, signal) {
  const answer = await fetch(path, { cache: "no-store", signal });
  if (!answer.ok) throw new Error(`${path} was answered with ${answer.status}`);
  source.time = Date.parse(answer.headers.get("date"));
  source.heard = performance.now();
  return answer;
}

function hear(source) {
  const now = performance.now();
  source.lost = false;
  source.time += now - source.heard;
  source.heard = now;
}

function take(source, message) {
  const lines = message.split("\n").map((line) => line.split(/: ?(.*)/s));
  const { event, data } = Object.fromEntries(lines);
  if (event === "status") source.status = JSON.parse(data);
  if (event === "repeat") {
    const repeated = JSON.parse(data);
    source.events = source.events.map((one) => (one.id === repeated.id ? repeated : one));
  }
  if (event !== "event") return;
  // A scheduler that becomes active also sends the stored events, with their original ids.
  const received = JSON.parse(data);
  const others = source.events.filter((one) => one.id !== received.id);
  const later = others.findLastIndex((one) => one.time <= received.time) + 1;
  source.events = others.toSpliced(later, 0, received).slice(-KEPT);
}
