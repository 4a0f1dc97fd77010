// SPDX-License-Identifier: Apache-2.0
// A VM's failovers, read out of its events: which copy was the VM when, when it was
// protected, and what each change of hands took. One that somebody asked for is no failover.

import { h, svg, put, seconds, when, ago } from "./dom.js";
import { withFields } from "./older.js";

const planned = new Set(["test-failover", "move", "power-off"]); // causes of requests
const owning = new Set(["Solo", "Syncing", "Protected", "Live"]);

// outagesOf pairs the events at the start and at the end of each outage: {from, to, open, subject, text}.
function outagesOf(events, now) {
  const list = [], open = new Map();
  for (const e of events) {
    const t = Date.parse(e.time);
    if (e.kind === "outage" && !open.has(e.subject)) {
      open.set(e.subject, { from: t, to: now, open: true, subject: e.subject, text: e.text });
      list.push(open.get(e.subject));
    } else if (e.kind === "recovered") {
      if (open.has(e.subject)) Object.assign(open.get(e.subject), { to: t, open: false });
      else list.push({ from: Date.parse(events[0].time), to: t, subject: e.subject, text: e.text }); // its start is no longer kept
      open.delete(e.subject);
    }
  }
  return list;
}

// without cuts the outages out of some spans.
const without = (spans, outages) => outages.reduce((left, o) =>
  left.flatMap((s) => [{ from: s.from, to: Math.min(s.to, o.from) }, { from: Math.max(s.from, o.to), to: s.to }]).filter((s) => s.from < s.to), spans);

const outageIncident = (o) => ({ t: o.from, kind: "outage", outage: o, took: null, why: o.text });

// mishapOf returns the kind of incident of an event that tells of a crash, a restart or a divergence.
function mishapOf(e) {
  if (e.kind === "restarted") return e.epoch ? "restarted" : "rebooted";
  if (e.kind === "rebooted" || e.kind === "reboot-loop") return "rebooted";
  if (e.kind === "crash" || e.kind === "diverged") return e.kind;
  return { "cold-restart": "restarted", reset: "reset" }[e.cause];
}

// read makes reigns {epoch, node, from, to}, guarded {from, to}, outages and incidents out of events.
export function read(events, now) {
  const reigns = [], guarded = [], incidents = [];
  let lost = new Map(); // when a node's copy noticed a loss, and why
  let dropping = []; // backups that a primary has lost, until its claim has dropped them
  let asked = null;
  let open = null; // the span of protection
  const close = (t) => {
    if (open) guarded.push({ from: open, to: t });
    open = null;
  };
  const reign = (e, t) => {
    const last = reigns[reigns.length - 1];
    if (!e.epoch || (last && last.epoch >= e.epoch)) return;
    if (last) last.to = t;
    reigns.push({ epoch: e.epoch, node: e.node, from: t, to: now });
  };
  for (const e of events.map(withFields)) {
    const t = Date.parse(e.time), { from, to, cause, detail: why } = e;
    if (e.kind === "asked" && planned.has(cause)) asked = { t, cause, text: e.text };
    const hint = asked && t - asked.t < 60000 ? asked.text : "";
    if (e.kind === "state") {
      if (!to) continue;
      if ((from === "Replaying" && (to === "Draining" || to === "Claiming")) || (from === "Protected" && to === "Claiming")) lost.set(e.node, { t, why, from, cause });
      if (from === "Protected" && to !== "Protected") close(t);
      if (to === "Protected") open = open || t;
      const l = lost.get(e.node);
      if (to === "Solo" && from === "Claiming" && l && l.from === "Protected")
        incidents.push({ t, kind: "backup lost", epoch: e.epoch, node: e.node, took: (t - l.t) / 1000, why: l.why, hint });
      if (owning.has(to)) reign(e, t);
    } else if (e.kind === "follower") {
      if (to === "Claiming" && cause === "backup-lost") dropping.push({ t, backup: e.peer, why });
      else if (to === "Halted") {
        // If no backup remains, the primary's own change of state is the incident.
        if (open) incidents.push(...dropping.map((d) => ({ ...d, kind: "backup lost", remains: true, epoch: e.epoch, node: e.node, took: (t - d.t) / 1000, hint })));
        dropping = [];
      }
      if (open) reign(e, t);
    } else if (e.kind === "live") {
      dropping = [];
      close(t);
      reign(e, t);
      const l = lost.get(e.node);
      const swift = l && t - l.t < 60000;
      const kind = swift && l.cause === "handover" ? "moved" : hint && asked.cause === "test-failover" ? "tested" : swift || e.epoch > 1 ? "failover" : "start";
      incidents.push({ t, kind, epoch: e.epoch, node: e.node, took: swift ? (t - l.t) / 1000 : null, why: kind === "moved" ? "The primary handed over: nothing was lost." : swift ? l.why : e.text, hint });
      lost.delete(e.node);
    } else if (mishapOf(e)) {
      const kind = mishapOf(e);
      if (kind === "restarted") close(t); // after a divergence another backup may remain
      incidents.push({ t, kind, epoch: e.epoch, node: e.node, took: null, why: cause === "cold-restart" ? "All copies were lost, so the guest has booted from its disks." : e.text, hint });
    } else if (e.kind === "exit") close(t);
  }
  close(now);
  const outages = outagesOf(events, now);
  return { reigns, guarded: without(guarded, outages), outages, incidents: [...incidents, ...outages.map(outageIncident)].sort((a, b) => a.t - b.t) };
}

export const failovers = (events, since) => read(events, Date.now()).incidents.filter((i) => i.kind === "failover" && i.t >= since);

const W = 960, lane = 34;

// mark draws an incident as a line that ends in a triangle.
export const mark = (i, x, y) => svg("g", { class: "incident " + i.kind.replace(" ", "-") },
  svg("title", {}, `${i.kind}, ${when(new Date(i.t))}`), svg("line", { x1: x, x2: x, y1: 2, y2: y + 2 }), svg("path", { d: `M${x} ${y}l5 9h-10z` }));

// line draws who was the VM when, and marks failovers.
function line({ reigns, guarded, outages, incidents }, hosts, now) {
  const begin = Math.min(reigns[0].from, now - 60000), x = (t) => ((t - begin) / (now - begin)) * (W - 8) + 4;
  const hue = (node) => "host" + (Math.max(0, hosts.indexOf(node)) % 6);
  const step = [60, 300, 900, 3600, 4 * 3600, 86400, 7 * 86400].map((s) => s * 1000).find((s) => (now - begin) / s <= 8) || (now - begin) / 6;
  const ticks = [];
  for (let t = Math.ceil(begin / step) * step; x(t) < W - 44; t += step) {
    ticks.push(svg("line", { class: "grid", x1: x(t), x2: x(t), y1: 0, y2: 78 }), svg("text", { class: "axis", x: x(t) + 3, y: 90 }, when(new Date(t)).replace(/:00$/, "")));
  }
  const spans = reigns.map((r) => {
    const wide = x(r.to) - x(r.from);
    return svg("g", {}, svg("title", {}, `epoch ${r.epoch} on ${r.node}, from ${when(new Date(r.from))}`),
      svg("rect", { class: "reign " + hue(r.node), x: x(r.from), y: 4, width: Math.max(2, wide - 1), height: lane - 8, rx: 4 }),
      wide > 70 && svg("text", { class: "reign", x: x(r.from) + 8, y: 22 }, `${r.node} · ${r.epoch}`));
  });
  const safe = guarded.map((g) => svg("rect", { class: "guarded", x: x(g.from), y: lane + 4, width: Math.max(1.5, x(g.to) - x(g.from)), height: 10, rx: 2 }));
  const down = outages.filter((o) => o.to > begin).map((o) => svg("rect", { class: "outage", x: x(Math.max(begin, o.from)), y: lane + 4, width: Math.max(1.5, x(o.to) - x(Math.max(begin, o.from))), height: 10, rx: 2 },
    svg("title", {}, `${o.text}, from ${when(new Date(o.from))}`)));
  const marks = incidents.filter((i) => i.kind !== "start" && i.kind !== "outage").map((i) => mark(i, x(i.t), 62));
  return svg("svg", { class: "timeline", viewBox: `0 0 ${W} 96`, role: "img", "aria-label": "Timeline of the primary's hosts, protection, outages, failovers and planned moves" },
    ticks, svg("rect", { class: "bare", x: 4, y: lane + 4, width: W - 8, height: 10, rx: 2 }), safe, down, spans, marks);
}

const names = { outage: "Outage", failover: "Failover", tested: "Test failover", moved: "Planned move", "backup lost": "Backup lost", restarted: "Restarted from disk", rebooted: "Guest rebooted", reset: "Reset", crash: "Guest crashed", diverged: "Diverged", start: "Went live" };

function row(i, now) {
  const live = `the copy on ${i.node} went live in epoch ${i.epoch}`;
  const left = i.remains ? `lost ${i.backup ? "the backup on " + i.backup : "a backup"}, and continued with another` : "continued without a backup";
  const what = { failover: live, tested: live, moved: `the primary is on ${i.node} now, in epoch ${i.epoch}`, "backup lost": `the primary on ${i.node} ${left}` }[i.kind] || i.outage?.subject || (i.vm ? `${i.vm} on ${i.node}` : i.kind === "reset" ? "on request" : "on " + i.node);
  return h("li", { class: i.kind.replace(" ", "-") },
    h("time", { datetime: new Date(i.t).toISOString(), title: when(new Date(i.t)) }, when(new Date(i.t)), h("small", {}, ago(now - i.t))),
    h("div", {}, h("strong", {}, names[i.kind] || i.kind), ": ", what,
      i.took !== null && h("span", { class: "took" }, ` in ${seconds(i.took)}`),
      i.outage && h("span", { class: "took" }, i.outage.open ? ", still ongoing" : `, for ${seconds((i.outage.to - i.t) / 1000)}`),
      h("p", {}, i.why, i.hint && h("em", {}, ` — requested: ${i.hint}`))));
}

// troubleList lists the most recent of the cluster's outages, and of its VMs' crashes and restarts.
export function troubleList(events, eventsByVM) {
  const now = Date.now();
  const mishaps = [...eventsByVM].flatMap(([vm, list]) => read(list, now).incidents.filter((i) => i.kind === "crash" || i.kind === "restarted").map((i) => ({ ...i, vm })));
  const all = [...outagesOf(events, now).map(outageIncident), ...mishaps].sort((a, b) => a.t - b.t);
  return h("ol", { class: "incidents" }, all.slice(-10).reverse().map((i) => row(i, now)));
}

// show fills an element with a VM's history.
export function show(into, events, hosts) {
  const now = Date.now(), past = read(events, now);
  const list = past.incidents.slice(-20).reverse();
  put(into,
    past.reigns.length ? h("div", { class: "scroll" }, line(past, hosts, now)) : null,
    past.reigns.length ? h("p", { class: "legend" }, h("span", { class: "key reigns" }, "host and epoch of the primary"), h("span", { class: "key safe" }, "protected"), h("span", { class: "key down" }, "outage"), h("span", { class: "key marked" }, "failover, crash, or a backup lost"), h("span", { class: "key planned" }, "planned")) : null,
    list.length ? h("ol", { class: "incidents" }, list.map((i) => row(i, now))) : h("p", { class: "muted" }, "No failovers, moves, crashes or outages in the recorded events."));
  const strip = into.querySelector(".scroll");
  if (strip) strip.scrollLeft = strip.scrollWidth; // what is newest
}
