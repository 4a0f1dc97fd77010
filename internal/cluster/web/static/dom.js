// SPDX-License-Identifier: Apache-2.0
// Elements, and numbers for people.

const svgNS = "http://www.w3.org/2000/svg";

// handlers holds each element's listeners, so that put can exchange them without touching the element.
const handlers = new WeakMap();
const dispatch = (event) => handlers.get(event.currentTarget)[event.type]?.(event);

function listen(e, listeners) {
  handlers.set(e, listeners);
  for (const type in listeners) e.addEventListener(type, dispatch);
}

const nodes = (kids) => kids.flat(9).filter((k) => k !== undefined && k !== null && k !== false && k !== "").map((k) => (k instanceof Node ? k : new Text(k)));

function fill(e, props, kids) {
  const listeners = {};
  for (const [k, v] of Object.entries(props || {})) {
    if (v === undefined || v === null || v === false) continue;
    if (k.startsWith("on")) listeners[k.slice(2)] = v;
    else e.setAttribute(k, v === true ? "" : v);
  }
  listen(e, listeners);
  e.append(...nodes(kids));
  return e;
}

export const h = (tag, props, ...kids) => fill(document.createElement(tag), props, kids);
export const svg = (tag, props, ...kids) => fill(document.createElementNS(svgNS, tag), props, kids);

// mount replaces what is in an element. It is for the frame of a view, whose elements the caller keeps.
export const mount = (e, ...kids) => e.replaceChildren(...nodes(kids));

// put makes an element's content equal to some new nodes, and changes only what differs. The nodes that stay keep the
// focus, a selection, a scroll position and a pressed mouse button. So the caller must not keep the new nodes.
export function put(e, ...kids) {
  const old = Map.groupBy(e.childNodes, keyOf), wanted = nodes(kids).map((fresh) => update(old.get(keyOf(fresh))?.shift(), fresh));
  for (const left of old.values()) left.forEach((node) => node.remove());
  let next = e.firstChild;
  for (const node of wanted) {
    if (node === next) next = next.nextSibling;
    else e.insertBefore(node, next);
  }
}

// keyOf says which old node may become a new one. The items of a list that changes need an id or a data-key.
const keyOf = (node) => node.nodeName + " " + (node.id || node.dataset?.key || node.classList?.[0] || "");

function update(node, fresh) {
  if (!node) return fresh;
  if (node instanceof Text) {
    let same = 0; // a selection before the first difference stays
    while (same < node.length && node.data[same] === fresh.data[same]) same++;
    if (node.data !== fresh.data) node.replaceData(same, node.length, fresh.data.slice(same));
    return node;
  }
  for (const name of node.getAttributeNames()) if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  listen(node, handlers.get(fresh));
  put(node, [...fresh.childNodes]);
  return node;
}

const digits = (x) => (x >= 100 ? x.toFixed(0) : x >= 10 ? x.toFixed(1) : x.toFixed(2));

export function seconds(s) {
  if (!(s > 0)) return "0 ms";
  if (s < 1e-3) return digits(s * 1e6) + " µs";
  if (s < 1) return digits(s * 1e3) + " ms";
  if (s < 120) return digits(s) + " s";
  return (s / 60).toFixed(0) + " min";
}

// rate shows bytes per second in bits, as the papers do.
export function rate(bytes) {
  const b = bytes * 8;
  if (!(b >= 1000)) return Math.round(b || 0) + " bit/s";
  if (b < 1e6) return digits(b / 1e3) + " kbit/s";
  if (b < 1e9) return digits(b / 1e6) + " Mbit/s";
  return digits(b / 1e9) + " Gbit/s";
}

export const percent = (x) => (x > 0 && x < 0.01 ? "< 1" : Math.round(x * 100)) + " %";

// flow is how fast a disk is used.
export function flow(b) {
  for (const unit of ["B/s", "kB/s", "MB/s"]) {
    if (!(b >= 1000)) return (unit === "B/s" ? Math.round(b || 0) : digits(b)) + " " + unit;
    b /= 1000;
  }
  return digits(b) + " GB/s";
}

export function bytes(n) {
  for (const unit of ["B", "KiB", "MiB", "GiB"]) {
    if (n < 1024) return (n >= 100 || n % 1 === 0 ? n.toFixed(0) : n.toFixed(1)) + " " + unit;
    n /= 1024;
  }
  return n.toFixed(1) + " TiB";
}

// diskBytes converts a size in GiB to whole MiB, because a disk consists of whole sectors.
export const diskBytes = (gib) => Math.ceil(gib * 1024) * 2 ** 20;

// now is the time by the daemon's clock, which has made all times that the page shows. setClock takes the header Date of an answer.
let ahead = 0;
export const now = () => Date.now() + ahead;

export function setClock(date) {
  const seen = Date.parse(date) + 500 - Date.now(); // the header has whole seconds
  if (Math.abs(seen - ahead) > 2000) ahead = seen;
}

// zone is the browser's time zone, in which the page shows every time.
export const zone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

const two = (n) => String(n).padStart(2, "0");
export const clock = (t) => two(t.getHours()) + ":" + two(t.getMinutes()) + ":" + two(t.getSeconds());
export const day = (t) => t.getFullYear() + "-" + two(t.getMonth() + 1) + "-" + two(t.getDate());
export const dated = (t) => day(t) + " " + clock(t);
export const when = (t) => (day(new Date(now())) === day(t) ? clock(t) : dated(t));

export function ago(ms) {
  const s = Math.max(0, ms / 1000);
  if (s < 60) return Math.floor(s) + " s ago";
  if (s < 3600) return Math.floor(s / 60) + " min ago";
  if (s < 172800) return Math.floor(s / 3600) + " h ago";
  return Math.floor(s / 86400) + " days ago";
}

// toast says what came of something. It goes when the user leaves the page, and trouble also when something else has been tried.
export function toast(text, bad) {
  const e = h("div", { class: "toast" + (bad ? " bad" : "") }, h("span", {}, text),
    h("button", { type: "button", class: "quiet", "aria-label": "Dismiss", onclick: () => e.remove() }, "×"));
  document.getElementById("toasts").append(e);
  const expire = () => (e.matches(":hover, :focus-within") ? setTimeout(expire, 1000) : e.remove());
  setTimeout(expire, bad ? 30000 : 6000);
}

export const forgetTrouble = () => document.querySelectorAll(".toast.bad").forEach((e) => e.remove());

// shown draws a watched answer, or says why there is none. The banner tells of a lost connection.
export function shown(w, draw, tag = "p") {
  if (w.error?.status) return h(tag, { class: "note bad" }, w.error.message);
  return w.value === undefined ? h(tag, { class: "muted" }, "Loading …") : draw(w.value);
}
