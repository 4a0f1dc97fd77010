// SPDX-License-Identifier: Apache-2.0
// What is known of the cluster. One stream keeps it true: it carries the hosts and the VMs, and says when anything else is out of date.

import { now } from "./dom.js";
import { ask, session, vmPath } from "./api.js";
import { parse } from "./wording.js";

export const state = {
  me: null, info: {}, nodes: new Map(), vms: new Map(), samples: new Map(),
  link: "connecting", // or live, or lost
  loaded: false, // the lists have arrived at least once
  unknown: new Set(), // the VMs of which this host can say nothing new, because it has no etcd
};

const keptSamples = 300;
const roles = ["view", "operate", "admin"];

export const may = (role) => !!state.me && roles.indexOf(state.me.role) >= roles.indexOf(role);

// limited says that the token is for some VMs only, so that it cannot change hosts or see the outages of the cluster.
export const limited = () => !!state.me?.vms;

// changes gets the event "session" after a login or its end, and "draw" when anything else may have changed.
export const changes = new EventTarget();

let due = false, pressed = false;

// redraw asks for the page to be drawn. That waits while a mouse button is down, or the target of the click could move away.
export function redraw() {
  if (!due) setTimeout(drawNow);
  due = true;
}

function drawNow() {
  if (!due || pressed) return;
  due = false;
  changes.dispatchEvent(new Event("draw"));
}

function release() {
  if (pressed) setTimeout(drawNow); // after the click
  pressed = false;
}

addEventListener("pointerdown", (e) => (pressed = e.button === 0 && !e.target.closest("select, canvas")), true);
addEventListener("pointermove", (e) => e.buttons || release(), true);
for (const type of ["pointerup", "pointercancel", "contextmenu", "blur"]) addEventListener(type, release);
setInterval(redraw, 1000); // for ages and time axes

const watched = new Set();

// watch keeps the answer to a GET up to date, until the user leaves the page. It has a value, or an error, or neither while it loads.
// path returns what to ask for, or nothing for the time being. stale(kind, message) says whether a message of the stream outdates
// the answer, and every(value) after how many ms it is out of date in any case.
export function watch(path, { stale, every } = {}) {
  let asked, busy = false, again = false, timer = 0;
  async function refresh() {
    clearTimeout(timer);
    if (!watched.has(w) || !asked || state.link === "lost") return;
    if ((again = busy)) return;
    busy = true;
    const mine = asked, answer = await ask("GET", mine).then((value) => ({ value, error: null }), (error) => ({ error }));
    busy = false;
    if (mine === asked) Object.assign(w, answer);
    redraw();
    const passing = answer.error && (answer.error.status === 0 || answer.error.status >= 500);
    const wait = again ? 250 : passing ? 5000 : every?.(w.value);
    if (wait) timer = setTimeout(refresh, wait);
  }
  const w = { value: undefined, error: null, refresh,
    hear: (kind, message) => (kind === "reset" || stale?.(kind, message)) && refresh(),
    follow() {
      if (asked === (path() || "")) return;
      [asked, w.value, w.error] = [path() || "", undefined, null];
      refresh();
    } };
  watched.add(w);
  w.follow();
  return w;
}

export const followPaths = () => watched.forEach((w) => w.follow());
export const stopWatching = () => watched.clear();
const tell = (kind, message) => watched.forEach((w) => w.hear(kind, message));

// eventOf is for what a new event of a VM outdates.
export const eventOf = (name) => (kind, message) => kind === "event" && message.vm === name;

// enter finds out who we are, and follows the cluster if somebody has logged in.
export async function enter() {
  try {
    state.me = await ask("GET", "/session");
    follow();
  } catch (e) {
    if (e.status !== 401) throw e;
  }
  changes.dispatchEvent(new Event("session"));
}

export async function login(token) {
  await ask("POST", "/session", { token });
  await enter();
}

export async function logout() {
  await ask("DELETE", "/session");
  leave();
}

function leave() {
  if (!state.me) return;
  hangUp();
  Object.assign(state, { me: null, info: {}, link: "connecting", loaded: false });
  for (const m of [state.nodes, state.vms, state.samples, state.unknown]) m.clear();
  changes.dispatchEvent(new Event("session"));
}
session.addEventListener("ended", leave);

const quiet = 3000, patience = 7000, retry = 1000; // ms
let stream = null, watchdog = 0, reloading = 0;
let waiting = null; // messages that came while the lists were being asked for

function hangUp() {
  stream?.close();
  stream = waiting = null;
  clearTimeout(watchdog);
  clearTimeout(reloading);
}

// follow opens a new stream, which begins with a reset.
function follow() {
  hangUp();
  const s = (stream = new EventSource("/v1/stream"));
  s.onerror = () => lose(s);
  for (const kind of ["reset", "info", "node", "vm", "gone", "event", "tick"]) {
    s.addEventListener(kind, (e) => {
      expectMore(s);
      if (kind === "reset") reload(s);
      else if (waiting) waiting.push([kind, parse(e.data)]);
      else take(kind, parse(e.data));
    });
  }
  expectMore(s);
}

const answers = () => ask("GET", "/session", undefined, AbortSignal.timeout(patience)).then(() => true, () => false);

// expectMore asks the daemon for a sign of life if the stream stays quiet. A server that loses its power closes no connection.
function expectMore(s) {
  clearTimeout(watchdog);
  const mine = (watchdog = setTimeout(async () => {
    const alive = await answers();
    if (s === stream && mine === watchdog) (alive ? expectMore : lose)(s);
  }, quiet));
}

function lose(s) {
  if (s !== stream) return;
  hangUp();
  state.link = "lost";
  redraw();
  const me = state.me;
  (async function reconnect() {
    const alive = await answers(); // this also finds out that the token has expired
    if (state.me === me) watchdog = setTimeout(alive ? follow : reconnect, retry);
  })();
}

const byName = (list) => new Map(list.map((x) => [x.name, x]));

// reload asks for the lists. Without etcd, the daemon knows only the copies on its own host, and the stream does not carry those.
async function reload(s) {
  clearTimeout(reloading);
  const late = (waiting ||= []), turn = (s.turn = {});
  let lists = null;
  try {
    const info = await ask("GET", "/info");
    lists = [info, ...(await Promise.all(info.trouble || !info.name ? [ask("GET", "/here/vms")] : [ask("GET", "/vms"), ask("GET", "/nodes")]))];
  } catch (e) {
    if (!e.status) return lose(s);
  }
  if (s !== stream || turn !== s.turn) return;
  if (lists) {
    const [info, vms, nodes] = lists, known = byName(vms), missed = nodes || state.link !== "live";
    state.unknown = new Set(nodes ? [] : [...state.vms.keys()].filter((name) => !known.has(name)));
    Object.assign(state, { info, link: "live", loaded: true, vms: nodes ? known : new Map([...state.vms, ...known]), nodes: nodes ? byName(nodes) : state.nodes });
    if (missed) tell("reset");
  }
  if (!lists?.[2]) reloading = setTimeout(reload, quiet, s);
  waiting = null;
  late.forEach(([kind, v]) => take(kind, v));
  redraw();
}

const taskIDs = (info) => (info.tasks || []).map((t) => t.id).join();

function take(kind, v) {
  switch (kind) {
    case "info": {
      const was = state.info;
      state.info = v;
      if (taskIDs(v) !== taskIDs(was)) tell("tasks");
      if (v.trouble && !was.trouble) state.unknown = new Set(state.vms.keys());
      if (!v.trouble !== !was.trouble) reload(stream);
      break;
    }
    case "node":
      state.nodes.set(v.name, v);
      break;
    case "vm":
      if (!state.vms.has(v.name)) tell("added", v);
      state.vms.set(v.name, v);
      break;
    case "gone":
      (v.kind === "vm" ? state.vms : state.nodes).delete(v.name);
      if (v.kind === "vm") state.samples.delete(v.name);
      break;
    case "tick":
      for (const x of v.samples) addSamples(x.vm, [x]);
  }
  tell(kind, v);
  redraw();
}

function addSamples(name, list) {
  const all = new Map([...(state.samples.get(name) || []), ...list].map((x) => [Date.parse(x.time), x]));
  state.samples.set(name, [...all].sort(([a], [b]) => a - b).slice(-keptSamples).map(([, x]) => x));
}

// loadSamples asks for the last minutes of a VM. The stream adds to them.
export const loadSamples = (name) => ask("GET", vmPath(name, "/samples")).then((list) => (addSamples(name, list), redraw()), () => {});

// newest is the newest sample of a VM, if it is one of the last seconds.
export function newest(name) {
  const x = state.samples.get(name)?.at(-1);
  return x && now() - Date.parse(x.time) < 5000 ? x : null;
}
