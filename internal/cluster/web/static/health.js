// SPDX-License-Identifier: Apache-2.0
// The health of what VMs depend on: hosts, witnesses, stores, switches, bridges and disks.

import { h, when } from "./dom.js";
import { state } from "./store.js";

const looks = { yes: ["good", "●"], done: ["good", "●"], running: ["wait", "◐"], undoing: ["wait", "◐"], cancelled: ["plain", "◌"], passed: ["good", "●"], pending: ["wait", "◐"], ignored: ["plain", "◌"], up: ["good", "●"], current: ["good", "●"], following: ["good", "●"], degraded: ["wait", "◐"], synchronizing: ["wait", "◐"], unknown: ["plain", "◌"], dead: ["off", "○"] };

// statePill shows a state by colour and by a sign, so that colour is not the only cue.
export function statePill(word, label = word) {
  const [kind, sign] = looks[word] || ["bad", "▲"];
  return h("span", { class: "pill " + kind }, h("span", { "aria-hidden": "true" }, sign), " ", label);
}

export const failed = (c) => c.state === "down" || c.state === "degraded";

// component finds a node, store, switch or etcd in the cluster's health. The daemon keeps that
// up to date even while etcd is unavailable.
export const component = (kind, name) => state.info.health?.find((c) => c.kind === kind && c.name === name);

export const title = (c) => (c.kind === "disk" ? "disk " + c.name.split("/").pop() : `${c.kind} ${c.name}`);
const machine = (c) => (c.machine && !c.name.includes(c.machine + ":") && !c.name.includes(`[${c.machine}]`) ? "on " + c.machine : "");
export const trouble = (c) => (failed(c) ? [c.since && "since " + when(new Date(c.since)), c.detail].filter(Boolean).join(": ") : "");

// singlePoints names the machines whose loss would stop a VM.
export function singlePoints(v, brief) {
  const list = v.single_points || [];
  if (brief) return list.length > 0 && h("p", { class: "small single" }, "Depends on one machine: " + list.map((p) => p.machine).join("; "));
  return list.map((p) => h("p", { class: "note wait single" }, "Depends on one machine: ", h("strong", {}, p.machine), `, which has ${p.roles.join(" and ")}. The service does not survive the loss of that machine.`));
}

function progress(c) {
  const part = c.total ? Math.min(1, (c.done || 0) / c.total) : 0;
  return h("div", { class: "moving resync" }, h("span", { class: "small" }, `resynchronizing ${c.host}: ${Math.floor(part * 100)} %`),
    h("progress", { value: part, max: 1, "aria-label": "resynchronized" }));
}

// resync shows the progress of each copy of a VM's replicated disks that is being brought up to date.
export const resync = (v) => (v.disk_copies || []).filter((c) => c.state === "synchronizing" && !c.host_down).map(progress);

const row = (name, where, pill, note) => h("li", {}, h("span", {}, name, where && h("small", {}, " " + where)), pill, h("span", { class: "muted small" }, note));

function copyRow(c) {
  const notes = [c.host_down && "its host is down", c.state === "stale" && c.written && "last written " + when(new Date(c.written)), c.trouble];
  return row("disk copy", "on " + c.host, statePill(c.host_down || c.trouble ? "down" : c.state, c.state), notes.filter(Boolean).join("; "));
}

// healthList lists everything that a VM depends on.
export function healthList(v) {
  const all = [...(v.disk_copies || []).map(copyRow), ...(v.health || []).map((c) => row(title(c), machine(c), statePill(c.state), trouble(c)))];
  return h("ol", { class: "health" }, all.length ? all : h("li", { class: "muted" }, "Nothing to check."));
}

// componentCards shows the cluster's components of some kinds, and the VMs that use each.
export const componentCards = (...kinds) => (state.info.health || []).filter((c) => kinds.includes(c.kind)).map((c) => {
  const users = [...state.vms.values()].filter((v) => v.health?.some((d) => d.kind === c.kind && d.name === c.name)).map((v) => v.name);
  return h("article", { class: "card server", "data-key": title(c) }, h("header", {}, h("h3", {}, title(c)), statePill(c.state)),
    h("p", { class: "muted small" }, [machine(c), users.length && "used by " + users.join(", ")].filter(Boolean).join(" · ")),
    failed(c) && h("p", { class: "bad-text small" }, trouble(c)));
});
