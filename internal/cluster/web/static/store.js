// SPDX-License-Identifier: Apache-2.0
// The API, and what is known of the cluster. The stream keeps it true.

export const state = { me: null, info: {}, nodes: new Map(), vms: new Map(), events: new Map(), samples: new Map(), outages: [], link: "connecting", loaded: false };

const keptSamples = 300;
const roles = ["view", "operate", "admin"];
const listeners = new Set();

// on calls f(what, name) after each change, until the function that it returns is called.
export function on(f) {
  listeners.add(f);
  return () => listeners.delete(f);
}
const changed = (what, name) => listeners.forEach((f) => f(what, name));

export const may = (role) => !!state.me && roles.indexOf(state.me.role) >= roles.indexOf(role);

// limited says that the token is for some VMs only, so that it cannot change hosts or see the outages of the cluster.
export const limited = () => !!state.me?.vms;

export class Problem extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

// ask asks the API.
async function request(method, path, body) {
  const options = { method, credentials: "same-origin", cache: "no-store" };
  if (body !== undefined) {
    options.headers = { "Content-Type": "application/json" };
    options.body = JSON.stringify(body);
  }
  let answer;
  try {
    answer = await fetch("/v1" + path, options);
  } catch {
    throw new Problem(0, "the node does not answer: is its daemon running?");
  }
  if (answer.ok) return answer;
  if (answer.status === 401 && path !== "/session") leave();
  throw new Problem(answer.status, (await valueOf(answer)).error || "the node answered with HTTP status " + answer.status);
}

const valueOf = (answer) => answer.json().catch(() => ({})); // it may be empty

export const ask = async (method, path, body) => valueOf(await request(method, path, body));

// download saves an answer as a file.
export async function download(path, name) {
  const answer = await request("GET", path);
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(await answer.blob()), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

export const vmPath = (name, rest = "") => "/vms/" + encodeURIComponent(name) + rest;

// socketTo opens a WebSocket to a path of the API.
export function socketTo(path) {
  const s = new WebSocket((location.protocol === "https:" ? "wss://" : "ws://") + location.host + "/v1" + path);
  s.binaryType = "arraybuffer";
  return s;
}

// enter finds out who we are, and follows the cluster; false: somebody must log in.
export async function enter() {
  try {
    state.me = await ask("GET", "/session");
  } catch (e) {
    if (e.status !== 401) throw e;
    leave();
    return false;
  }
  follow();
  return true;
}

export async function login(token) {
  await ask("POST", "/session", { token });
  return enter();
}

export async function logout() {
  await ask("DELETE", "/session");
  leave();
}

function leave() {
  stream?.close();
  stream = null;
  if (!state.me) return;
  state.me = null;
  state.outages = [];
  state.loaded = false;
  delete state.info.tasks;
  for (const m of [state.nodes, state.vms, state.events, state.samples]) m.clear();
  changed("me");
}

let stream = null;
let waiting = null; // messages that came while how things are was being asked for

function link(word) {
  if (state.link === word) return;
  state.link = word;
  changed("link");
}

function follow() {
  stream?.close();
  const s = (stream = new EventSource("/v1/stream"));
  s.onopen = () => link("live");
  s.onerror = () => {
    if (s !== stream) return;
    link("lost");
    if (s.readyState !== EventSource.CLOSED) return; // it tries again by itself
    enter().catch(() => setTimeout(s.onerror, 3000));
  };
  s.addEventListener("reset", () => reload(s));
  for (const kind of ["info", "node", "vm", "gone", "event", "tick"]) {
    s.addEventListener(kind, (e) => {
      link("live");
      const v = JSON.parse(e.data);
      if (waiting) waiting.push([kind, v]);
      else take(kind, v);
    });
  }
}

// reload asks for how things are; what the stream says meanwhile is newer.
async function reload(s) {
  waiting = [];
  try {
    const [info, nodes, vms] = await Promise.all([ask("GET", "/info"), ask("GET", "/nodes"), ask("GET", "/vms")]);
    state.info = info;
    state.nodes = new Map(nodes.map((n) => [n.name, n]));
    state.vms = new Map(vms.map((v) => [v.name, v]));
    state.loaded = true;
    const known = [...state.events.keys()].filter((name) => state.vms.has(name));
    state.events.clear();
    await Promise.all([...new Set([...known, ...state.vms.keys()].slice(0, 100))].map(loadEvents));
    state.outages = limited() ? [] : await ask("GET", "/events");
    await Promise.all([...state.samples.keys()].map((name) => loadSamples(name)));
  } catch (e) {
    if (e.status === 503) await loadWithoutEtcd().catch(() => {});
    if (s === stream && e.status !== 401) setTimeout(() => s === stream && reload(s), 3000);
  }
  const late = waiting;
  waiting = null;
  late.forEach(([kind, v]) => take(kind, v));
  changed("all");
}

// loadWithoutEtcd asks for what the daemon knows by itself: its own checks, and the copies on its host.
async function loadWithoutEtcd() {
  state.info = await ask("GET", "/info");
  for (const v of await ask("GET", "/here/vms")) state.vms.set(v.name, v);
}

// loadEvents asks for what happened to a VM.
export async function loadEvents(name) {
  state.events.set(name, await ask("GET", vmPath(name, "/events")));
  changed("event", name);
}

// loadSamples asks for the last minutes of a VM.
export async function loadSamples(name) {
  state.samples.set(name, await ask("GET", vmPath(name, "/samples")));
  changed("tick");
}

// withoutAges leaves out the times of a VM's evidence. They change every few seconds, and need no redrawing (answers.js).
const withoutAges = (v) => JSON.stringify(v, (key, value) => (key === "checked" || key === "passed" ? "" : value));

function take(kind, v) {
  switch (kind) {
    case "info": {
      const rest = (i) => JSON.stringify({ ...i, tasks: undefined }), onlyTasks = rest(v) === rest(state.info); // their progress redraws no page
      state.info = v;
      return changed(onlyTasks ? "tasks" : "info");
    }
    case "node":
      state.nodes.set(v.name, v);
      return changed("node", v.name);
    case "vm": {
      const was = state.vms.get(v.name);
      state.vms.set(v.name, v);
      return withoutAges(was) !== withoutAges(v) && changed("vm", v.name);
    }
    case "gone":
      (v.kind === "vm" ? state.vms : state.nodes).delete(v.name);
      return changed(v.kind, v.name);
    case "event": {
      const list = (v.vm ? state.events.get(v.vm) : state.outages) || []; // without a VM it is the cluster's
      if (list.some((e) => e.time === v.time && e.kind === v.kind && e.node === v.node && e.subject === v.subject)) return;
      list.push(v);
      list.sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
      if (v.vm) state.events.set(v.vm, list.slice(-200));
      else state.outages = list.slice(-200);
      return changed("event", v.vm);
    }
    case "tick":
      for (const x of v.samples) {
        const list = state.samples.get(x.vm) || [];
        if (list.length && list[list.length - 1].time >= x.time) continue;
        list.push(x);
        state.samples.set(x.vm, list.slice(-keptSamples));
      }
      return changed("tick");
  }
}

// newest is the newest sample of a VM, if it is one of the last seconds.
export function newest(name) {
  const list = state.samples.get(name) || [];
  const x = list[list.length - 1];
  return x && Date.now() - Date.parse(x.time) < 5000 ? x : null;
}
