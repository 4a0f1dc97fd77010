// SPDX-License-Identifier: Apache-2.0
// How a VM does, and did: what its guest uses, and what protection costs it. The last five
// minutes come with the stream, the rest is what the daemon has kept.

import { h, put, mount, seconds, rate, percent, bytes, flow, shown, now } from "./dom.js";
import { vmPath } from "./api.js";
import { state, watch, redraw } from "./store.js";
import { plot, ranges } from "./plot.js";

const one = (field) => [{ of: (x) => x[field] }];

// slowed is the part of its CPU that the guest does without, so that its backup keeps up.
const slowed = (x) => x.slowed ?? (x.cpu_share === undefined ? undefined : 1 - x.cpu_share);

const guest = [
  { kind: "cpu", title: "CPU", about: "share of one host CPU", lines: one("guest_cpu"), format: percent, least: 1, most: 1 },
  { kind: "memory", title: "Memory", about: "used on the host", lines: one("guest_memory_bytes"), format: bytes, least: 2 ** 26, scale: 2 ** -20 },
  { kind: "disk", title: "Disks", lines: [{ name: "read", of: (x) => x.guest_disk_read_bytes_per_second }, { name: "written", of: (x) => x.guest_disk_written_bytes_per_second }], format: flow, least: 1e5 },
  { kind: "net", title: "Network", lines: [{ name: "in", of: (x) => x.guest_network_received_bytes_per_second }, { name: "out", of: (x) => x.guest_network_sent_bytes_per_second }], format: rate, least: 12500, scale: 8 },
];
const pair = [
  { kind: "lag", title: "Execution lag", about: "of the backup", lines: one("execution_lag_seconds"), format: seconds, least: 0.01 },
  { kind: "log", title: "Log", about: "sent to the backup", lines: one("log_bytes_per_second"), format: rate, least: 12500, scale: 8 },
  { kind: "delay", title: "Output delay", about: "until the backup has the log", lines: one("output_delay_seconds"), format: seconds, least: 0.001 },
  { kind: "slowed", title: "Slowed down", about: "so that the backup keeps up", lines: [{ of: slowed }], format: percent, least: 1, most: 1 },
];

let chosen = 0; // of ranges; the next VM is looked at alike

const again = 60000; // ms: a minute more is known

export function figuresOf(name) {
  const tabs = h("div", { class: "tabs", role: "group", "aria-label": "Time range" }), words = h("p", { class: "muted small" });
  const all = [...guest, ...pair].map(plot), cost = h("div", {});
  const element = h("section", { class: "figures-of", "aria-label": "Charts" },
    h("div", { class: "bar" }, h("h2", {}, "Guest"), tabs), words, h("div", { class: "plots" }, all.slice(0, guest.length).map((f) => f.figure)), cost);
  mount(cost, h("h2", {}, "Protection"), h("div", { class: "plots" }, all.slice(guest.length).map((f) => f.figure)));
  const since = () => new Date(Math.floor(now() / again) * again - ranges[chosen].span * 1000).toISOString();
  const history = watch(() => chosen && vmPath(name, "/history?since=" + since())), nothing = { step_seconds: 60, points: [] };
  let past = nothing; // it stays while the next minute loads

  function choose(i) {
    [chosen, past] = [i, nothing];
    redraw();
  }

  function draw() {
    const range = ranges[chosen], live = chosen === 0;
    past = history.value || past;
    put(tabs, ranges.map((r, i) => h("button", { type: "button", id: "range-" + i, class: "quiet", "aria-pressed": String(i === chosen), onclick: () => choose(i) }, r.label)));
    const points = live
      ? (state.samples.get(name) || []).map((x) => ({ t: Date.parse(x.time) / 1000, epoch: x.epoch, mean: x, most: x }))
      : past.points.map((p) => ({ t: Date.parse(p.time) / 1000 + past.step_seconds / 2, mean: p.mean, most: p.most }));
    all.forEach((f) => f.update(points, range, live ? 1 : past.step_seconds, now()));
    put(words, !live && (summary(past.points) || shown(history, () => "No history for this period yet. Measurements are added at the end of each minute.", "span")));
    cost.hidden = !state.vms.get(name)?.ft && live;
  }

  return { element, draw };
}

// summary says for which part of the time a VM ran, was protected, and answered.
function summary(points) {
  const sum = (of) => points.reduce((n, p) => n + p.seconds * (of(p.mean) ?? 0), 0);
  const ran = sum(() => 1), asked = sum((x) => (x.service_answers === undefined ? 0 : 1));
  if (!ran) return "";
  const part = (x) => (x >= 0.99995 ? "100" : (Math.floor(x * 1e4 + 1e-6) / 100).toFixed(2)) + " %";
  return `The VM was protected for ${part(sum((x) => x.protected) / ran)} of its running time` +
    (asked ? `, and its service answered for ${part(sum((x) => x.service_answers) / asked)}.` : ".");
}
