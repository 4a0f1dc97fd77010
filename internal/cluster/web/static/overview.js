// SPDX-License-Identifier: Apache-2.0
// The cluster at a glance.

import { h, put, mount, seconds, rate, flow, bytes, percent } from "./dom.js";
import { state, watch, redraw, limited, newest, loadSamples } from "./store.js";
import { nodeActions } from "./actions.js";
import { createButton } from "./create.js";
import { spark } from "./plot.js";
import { incidentList } from "./history.js";
import { answers } from "./answers.js";
import { notificationsCard } from "./notifications.js";
import { component, componentCards, failed, resync, singlePoints, statePill, trouble } from "./health.js";
import { brief, clusterVerdict, level, unknownNote } from "./verdict.js";
import { tasksCard } from "./tasks.js";
import { deletedCard } from "./snapshots.js";
import { unusedDisksCard } from "./disks.js";
import { lastDays } from "./report.js";

// look is how a status word looks: a class and a sign, so that colour is not all.
export function look(v) {
  if (v.deleted) return ["off", "○", "being deleted"];
  if (v.template) return ["plain", "◌", "template"];
  const worst = level(v.conditions);
  if (worst) return [worst, worst === "bad" ? "▲" : "◐", v.status];
  if (v.protected) return ["good", "●", v.status];
  return v.stopped ? ["off", "○", v.status] : ["plain", "◌", v.status];
}

export function pill(v) {
  const [kind, sign, text] = look(v);
  return h("span", { class: "pill " + kind }, h("span", { "aria-hidden": "true" }, sign), " ", text);
}

// filling tells how far the disks of a new VM are, which can't start before they are whole.
export function filling(v) {
  const f = v.filling;
  if (!f) return null;
  if (f.over) return h("p", { class: "note bad" }, `${f.intact ? "The restore failed, and the disks are unchanged" : "The disks are incomplete"}: ${f.over}`);
  const part = f.size ? f.done / f.size : 0;
  return h("div", { class: "moving" }, h("span", { class: "small" }, `filling the disks from ${f.from}: ${Math.floor(part * 100)} %`), h("progress", { value: part, max: 1, "aria-label": "written" }));
}

// address is the one at which the guest answers, or else the first that its agent names.
const addressOf = (v) => v.guest_address || v.agent?.addresses?.[0];
export const address = (v) => addressOf(v) && h("code", { class: "address", title: "the guest's address" }, addressOf(v));

const copy = (role, c) => h("span", { class: "chip " + role + (c ? "" : " none") }, h("b", {}, role), c ? ` ${c.node} ` : " –", c && h("small", {}, c.state));

const sum = (x, a, b) => (x[a] === undefined ? undefined : x[a] + x[b]);

// now are the figures of a VM's card: how each is found in a sample and told, and whether the last minute is drawn.
const now = [
  { label: "CPU", kind: "cpu", of: (x) => x.guest_cpu, text: percent, line: true },
  { label: "Memory", kind: "memory", of: (x) => x.guest_memory_bytes, text: bytes },
  { label: "Disks", kind: "disk", of: (x) => sum(x, "guest_disk_read_bytes_per_second", "guest_disk_written_bytes_per_second"), text: flow },
  { label: "Network", kind: "net", of: (x) => sum(x, "guest_network_received_bytes_per_second", "guest_network_sent_bytes_per_second"), text: rate },
];

function foot(v) {
  const x = v.backups_ready > 0 && newest(v.name);
  return h("p", { class: "muted small foot" }, `epoch ${v.epoch} · ${v.spec.cpus} CPU${v.spec.cpus > 1 ? "s" : ""} · ${bytes(v.spec.memory)}` + (x ? ` · lag ${seconds(x.execution_lag_seconds)}` : ""));
}

function figures(v) {
  const x = newest(v.name);
  return now.map((f) => {
    const value = x ? f.of(x) : undefined;
    return h("div", { class: "figure" }, h("dt", {}, f.label), h("dd", {}, value === undefined ? "–" : f.text(value)),
      f.line && spark(state.samples.get(v.name) || [], f.of, f.kind, `${f.label}, the last minute`));
  });
}

function card(v, days) {
  return h("article", { class: "card vm" + (state.unknown.has(v.name) ? " unsure" : ""), "data-vm": v.name, "data-key": v.name },
    h("header", {}, h("h3", {}, h("a", { href: "#/vm/" + encodeURIComponent(v.name), id: "vm-" + v.name }, v.name)), address(v), pill(v)),
    unknownNote(v), brief(v), filling(v), resync(v), singlePoints(v, true), answers(v),
    h("p", { class: "pair" }, copy("primary", v.primary), h("span", { class: "arrow", "aria-hidden": "true" }, "⇄"), copy("backup", v.backup), ...(v.more_backups || []).map((c) => copy("backup", c))),
    v.primary && h("dl", { class: "figures" }, figures(v)),
    days, foot(v));
}

function host(n) {
  const used = Math.max(0, n.memory - n.memory_left), part = n.memory ? used / n.memory : 0;
  const word = n.standing, c = component(n.witness ? "witness" : "host", n.name);
  return h("article", { class: "card host", "data-key": n.name },
    h("header", {}, h("h3", {}, n.name, n.self && h("small", {}, " this node")), statePill(word, n.witness ? "witness " + word : word)),
    c && failed(c) && h("p", { class: "bad-text small" }, trouble(c)),
    h("p", { class: "muted small" }, [n.address, n.domain && "domain " + n.domain, n.etcd && "etcd " + n.etcd, n.evacuation && (n.maintenance === "entering" ? "evacuating, must stay on" : "evacuated"), n.cordoned && "cordoned", n.program && "tandem " + n.program].filter(Boolean).join(" · ")),
    !n.witness && [
      h("p", {}, limited() ? `${n.cpus} CPUs` : `${n.primaries} primar${n.primaries === 1 ? "y" : "ies"}, ${n.backups} backup${n.backups === 1 ? "" : "s"} · ${n.cpus} CPUs`),
      h("meter", { min: 0, max: 1, value: part.toFixed(3), "aria-label": "memory used" }),
      h("p", { class: "muted small" }, n.memory ? `${bytes(n.memory_left)} of ${bytes(n.memory)} memory left` : "memory unknown"),
      n.disk_size > 0 && [h("meter", { min: 0, max: 1, high: 0.9, optimum: 0, value: (1 - (n.disk_free || 0) / n.disk_size).toFixed(3), "aria-label": "disk space used" }),
        h("p", { class: "muted small" }, `${bytes(n.disk_free || 0)} of ${bytes(n.disk_size)} free for disks`)],
    ],
    !limited() && h("div", { class: "actions" }, nodeActions(n)));
}

// What needs somebody comes first.
const ranks = ["bad", "wait", "good", "plain", "off"];
const byNeed = (a, b) => ranks.indexOf(look(a)[0]) - ranks.indexOf(look(b)[0]) || byName(a, b);
const byName = (a, b) => a.name.localeCompare(b.name, undefined, { numeric: true });

function whyNoVMs() {
  if (state.vms.size) return "No VM matches the filter.";
  if (!state.loaded) return "Loading …";
  return state.info.trouble ? "The VMs cannot be listed while etcd is unavailable." : "No VMs yet.";
}

const maxAsked = 24; // VMs whose last minutes are asked for; of others only what comes from now on is shown

export function overview(root) {
  const asked = new Set();
  const sums = h("dl", { class: "sums" }), vms = h("div", { class: "grid" }), hosts = h("div", { class: "grid hosts" });
  const filter = h("input", { type: "search", id: "filter", placeholder: "Filter VMs  ( / )", "aria-label": "Filter VMs", oninput: redraw });
  const attention = h("div"), servers = h("section"), outages = h("section", { class: "card outages" });
  const notifications = notificationsCard(), tasks = tasksCard("", 8), deleted = deletedCard(), unused = unusedDisksCard(), daysOf = lastDays();
  const incidents = watch(() => "/incidents", { stale: (kind) => kind === "event" || kind === "gone", every: () => 60000 });
  mount(root, h("h1", { class: "sr" }, "Cluster"), attention, sums,
    h("div", { class: "bar" }, h("h2", {}, "VMs"), filter, h("span", {}, createButton())), vms, deleted.element, unused.element,
    h("h2", {}, "Hosts"), hosts, servers, outages, tasks.element, notifications.element);
  let order = [];

  function drawSums() {
    const nodes = [...state.nodes.values()].filter((n) => !n.witness), wanted = [...state.vms.values()].filter((v) => v.power && v.ft);
    const up = nodes.filter((n) => n.state === "up").length, safe = wanted.filter((v) => v.protected).length;
    const { etcd_voters: voters, etcd_voters_heard: heard } = state.info;
    const count = (label, value, of) => h("div", { class: value < of && "bad", "data-key": label }, h("dt", {}, label), h("dd", {}, value, of !== undefined && h("small", {}, ` of ${of}`)));
    put(sums, state.loaded && !state.info.trouble && [count("hosts up", up, nodes.length), count("VMs protected", safe, wanted.length),
      voters > 0 && count("etcd voters reachable", heard, voters), count("unplanned failovers in 24 h", incidents.value?.failovers ?? "–")]);
  }
  // The cards keep their order while somebody points at them or has selected something in them.
  function drawVMs() {
    const inUse = vms.matches(":hover, :focus-within") || (!getSelection().isCollapsed && vms.contains(getSelection().anchorNode));
    order = [...new Set([...(inUse ? order : []), ...[...state.vms.values()].sort(byNeed).map((v) => v.name)])].filter((name) => state.vms.has(name));
    const want = filter.value.trim().toLowerCase();
    const list = order.map((name) => state.vms.get(name)).filter((v) => [v.name, addressOf(v), v.status, v.primary?.node, v.backup?.node, ...(v.more_backups || []).map((c) => c.node)].join(" ").toLowerCase().includes(want));
    put(vms, list.length ? list.map((v) => card(v, daysOf(v.name))) : h("p", { class: "muted" }, whyNoVMs()));
  }
  function drawHealth() {
    const cards = componentCards("store", "switch", "link"), troubles = incidents.value?.newest || [];
    put(attention, clusterVerdict([...state.vms.values()].sort(byNeed)));
    put(hosts, state.nodes.size && !state.info.trouble ? [...state.nodes.values()].sort(byName).map(host) : componentCards("host", "witness"));
    put(servers, h("h2", {}, "Stores, switches and links"), h("div", { class: "grid" }, cards));
    put(outages, h("h2", {}, "Outages, crashes and restarts"), incidentList(troubles));
    [attention.hidden, servers.hidden, outages.hidden] = [!attention.firstChild, !cards.length, !troubles.length];
  }
  function loadPast() {
    const running = [...state.vms.values()].filter((v) => v.primary?.state === "running" && !asked.has(v.name));
    for (const v of running.slice(0, maxAsked - asked.size)) {
      asked.add(v.name);
      loadSamples(v.name);
    }
  }
  return { title: "", draw: () => [loadPast, drawSums, drawVMs, drawHealth, deleted.draw, unused.draw, tasks.draw, notifications.draw].forEach((draw) => draw()) };
}
