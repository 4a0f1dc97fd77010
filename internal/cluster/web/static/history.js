// SPDX-License-Identifier: Apache-2.0
// A VM's past as the daemon tells it: which host had the primary when, when the VM was protected, and its incidents.

import { h, svg, seconds, when, ago, now } from "./dom.js";

const names = { outage: "Outage", failover: "Failover", "test-failover": "Test failover", move: "Planned move", "backup-lost": "Backup lost", restart: "Restarted from disk",
  reboot: "Guest rebooted", reset: "Reset", crash: "Guest crashed", divergence: "Diverged" };

const W = 960, lane = 34;

// mark draws an incident as a line that ends in a triangle.
export const mark = (i, x, y) => svg("g", { class: `incident ${i.kind}${i.planned ? " planned" : ""}` },
  svg("title", {}, `${names[i.kind] || i.kind}, ${when(new Date(i.time))}`), svg("line", { x1: x, x2: x, y1: 2, y2: y + 2 }), svg("path", { d: `M${x} ${y}l5 9h-10z` }));

// line draws who was the VM when, and marks failovers.
function line({ primaries, protected: periods, incidents }, hosts, end) {
  const span = (from, to, rest) => ({ ...rest, from: Date.parse(from), to: to ? Date.parse(to) : end });
  const reigns = primaries.map((p) => span(p.from, p.to, p)), guarded = periods.map((p) => span(p.from, p.to));
  const outages = incidents.filter((i) => i.kind === "outage").map((i) => span(i.time, i.ended, { text: i.text }));
  const begin = Math.min(reigns[0].from, end - 60000), x = (t) => ((t - begin) / (end - begin)) * (W - 8) + 4;
  const hue = (node) => "host" + (Math.max(0, hosts.indexOf(node)) % 6);
  const step = [60, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400].map((s) => s * 1000).find((s) => (end - begin) / s <= 8) || (end - begin) / 6;
  const ticks = [];
  for (let t = Math.ceil(begin / step) * step; x(t) < W - 44; t += step) {
    ticks.push(svg("line", { class: "grid", x1: x(t), x2: x(t), y1: 0, y2: 78 }), svg("text", { class: "axis", x: x(t) + 3, y: 90 }, when(new Date(t)).replace(/:00$/, "")));
  }
  const spans = reigns.map((r) => {
    const wide = x(r.to) - x(r.from);
    return svg("g", {}, svg("title", {}, `epoch ${r.epoch} on ${r.host}, from ${when(new Date(r.from))}`),
      svg("rect", { class: "reign " + hue(r.host), x: x(r.from), y: 4, width: Math.max(2, wide - 1), height: lane - 8, rx: 4 }),
      wide > 70 && svg("text", { class: "reign", x: x(r.from) + 8, y: 22 }, `${r.host} · ${r.epoch}`));
  });
  const safe = guarded.map((g) => svg("rect", { class: "guarded", x: x(g.from), y: lane + 4, width: Math.max(1.5, x(g.to) - x(g.from)), height: 10, rx: 2 }));
  const down = outages.filter((o) => o.to > begin).map((o) => svg("rect", { class: "outage", x: x(Math.max(begin, o.from)), y: lane + 4, width: Math.max(1.5, x(o.to) - x(Math.max(begin, o.from))), height: 10, rx: 2 },
    svg("title", {}, `${o.text}, from ${when(new Date(o.from))}`)));
  const marks = incidents.filter((i) => i.kind !== "outage").map((i) => mark(i, x(Date.parse(i.time)), 62));
  return svg("svg", { class: "timeline", viewBox: `0 0 ${W} 96`, role: "img", "aria-label": "Timeline of the primary's hosts, protection, outages, failovers and planned moves" },
    ticks, svg("rect", { class: "bare", x: 4, y: lane + 4, width: W - 8, height: 10, rx: 2 }), safe, down, spans, marks);
}

function row(i) {
  const t = new Date(i.time);
  return h("li", { class: i.kind, "data-key": i.time + i.text },
    h("time", { datetime: i.time }, when(t), h("small", {}, ago(now() - t))),
    h("div", {}, h("strong", {}, names[i.kind] || i.kind), ": ", i.text,
      i.pause_ms > 0 && h("span", { class: "took" }, `, with a pause of ${seconds(i.pause_ms / 1000)}`),
      i.kind === "outage" && h("span", { class: "took" }, i.ended ? `, for ${seconds((Date.parse(i.ended) - t) / 1000)}` : ", still ongoing"),
      i.why && h("p", {}, i.why)));
}

export const incidentList = (incidents) => h("ol", { class: "incidents" }, incidents.slice(-20).reverse().map(row));

const keys = { reigns: "host and epoch of the primary", safe: "protected", down: "down", marked: "failover, crash, or a backup lost", planned: "planned" };

// timeline is a VM's past as a picture and as a list.
export const timeline = (past, hosts) => [
  past.primaries.length > 0 && [h("div", { class: "scroll newest" }, line(past, hosts, now())),
    h("p", { class: "legend" }, Object.entries(keys).map(([kind, text]) => h("span", { class: "key " + kind }, text)))],
  past.incidents.length ? incidentList(past.incidents) : h("p", { class: "muted" }, "No failovers, moves, crashes or outages are recorded.")];
