// SPDX-License-Identifier: Apache-2.0
// What is in a VM's drives, and how much of its memory it uses: both change while it runs.

import { h, put, bytes, diskBytes, toast } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { state, watch } from "./store.js";
import { confirm } from "./dialog.js";
import { confirming, destroying, run, button, isReplicated } from "./actions.js";
import { choice, singlePointNote } from "./choice.js";
import { cdromRow } from "./hardware.js";

const isEmpty = (disk) => /^empty(,|$)/.test(disk);
const gib = 2 ** 30, mib = 2 ** 20;
const place = (d) => d.split(",")[0]; // without options

const address = () => h("label", { class: "wide" }, "Address", h("input", { name: "disk", id: "ask-disk", required: true, pattern: "nbd://[^,]+", placeholder: "nbd://10.0.0.5/data", autocomplete: "off", spellcheck: "false" }));
const number = (label, props) => h("label", {}, label, h("input", { type: "number", name: "size", id: "ask-size", required: true, ...props }));

async function attach(v, slot) {
  const q = await confirm({ title: `Attach a disk to ${v.name}`, yes: "Attach", text: ["A running guest sees the disk at once."],
    fields: [choice("Disk", "ask-storage", "storage", [
      ["replicated", "new and replicated on each host", number("Size in GiB", { min: 0.01, step: "any", value: 10 })],
      ["shared", "a shared disk on a store", address(), singlePointNote("store")]])] });
  if (!q) return;
  const request = q.storage === "replicated" ? { disk: "replicated", bytes: diskBytes(q.size), slot } : { disk: q.disk, slot };
  run(`disk ${slot} of ${v.name} is attached`, "POST", vmPath(v.name, "/attach"), request);
}

async function detach(v, slot) {
  if (await confirm({ title: `Detach disk ${slot} of ${v.name}?`, bad: true, yes: "Detach",
    text: [place(v.spec.disks[slot]), "Unmount the disk in the guest first, or unwritten data will be lost. The data on the disk is kept, and its drive remains in the VM, empty."],
    act: destroying("POST", vmPath(v.name, "/detach"), () => ({ slot })) }))
    toast(`disk ${slot} of ${v.name} is detached`);
}

async function resize(v, slot) {
  const now = (v.spec.disk_sizes?.[slot] || 0) / gib;
  const q = await confirm({ title: `Resize disk ${slot} of ${v.name}`, yes: "Resize",
    text: [now ? `The disk has ${bytes(now * gib)} now, and cannot shrink.` : "A disk cannot shrink.", "Afterwards, grow the file systems in the guest, for example with resize2fs."],
    fields: [number("New size in GiB", { min: now || 1, step: "any", value: now ? Math.ceil(now * 2) : undefined })] });
  if (q) run(`disk ${slot} of ${v.name} has ${q.size} GiB`, "POST", vmPath(v.name, "/resize"), { slot, bytes: diskBytes(q.size) });
}

async function move(v, slot, begun) {
  const q = await confirm({ title: `Move disk ${slot} of ${v.name}`, bad: true, yes: "Move",
    text: ["The disk is copied while the guest uses it."],
    fields: [choice("Move to", "ask-storage", "storage", [
      !isReplicated(v.spec.disks[slot]) && ["replicated", "a replicated disk on each host"],
      ["shared", "a shared disk on a store", address(), h("p", { class: "note bad small" }, "All data on the target disk will be overwritten."), singlePointNote("store")]].filter(Boolean))],
    act: destroying("POST", vmPath(v.name, "/disk-move"), (q) => ({ slot, disk: q.disk || "replicated" })) });
  if (!q) return;
  toast(`disk ${slot} of ${v.name} is being copied`);
  begun();
}

async function memory(v) {
  const all = v.spec.memory / mib;
  const q = await confirm({ title: `Reclaim memory from ${v.name}`, yes: "Set the target",
    text: [`The VM has ${bytes(v.spec.memory)}. The guest's balloon driver returns as much as it can spare, down to the target, and takes memory back when you raise the target.`],
    fields: [number("Target in MiB", { min: Math.min(64, all), max: all, value: (v.spec.memory_target || v.spec.memory) / mib })],
    act: confirming("POST", vmPath(v.name, "/memory"), (q) => ({ bytes: Math.round(q.size * mib) })) });
  if (q) toast(`${v.name} was asked to use only ${q.size} MiB`);
}

export const memoryButton = (v) => button("do-memory", "Reclaim memory …", "operate", () => memory(v));

// disksCard shows the drives. A move under way is followed from when it is known of.
export function disksCard(name) {
  const root = h("ol", { class: "disks" });
  let going = null, timer = 0, followed;

  async function follow() {
    clearTimeout(timer);
    const was = going;
    try {
      const m = await ask("GET", vmPath(name, "/disk-move"));
      going = m.phase ? m : null;
      if (was && !going) toast(m.error ? `disk ${m.slot} of ${name} stays where it is: ${m.error}` : `disk ${m.slot} of ${name} is ${m.to} now`, !!m.error);
    } catch (e) {
      if (e.status === 404) going = null; // a copy that went live since knows of none
    }
    if (going) timer = setTimeout(follow, 1000);
    draw();
  }

  function moving(slot) {
    if (going?.slot !== slot) return null;
    const part = going.size_bytes ? going.copied_bytes / going.size_bytes : 0;
    return h("div", { class: "moving" }, h("span", { class: "small" }, `to ${going.to}: ${Math.floor(part * 100)} %`),
      h("progress", { value: part, max: 1, "aria-label": "copied" }),
      going.phase === "copying" && button("stay", "Cancel", "operate", () => run("the disk stays where it is", "DELETE", vmPath(name, "/disk-move"))));
  }

  function row(v, d, i) {
    const running = v.primary?.state === "running", size = v.spec.disk_sizes?.[i];
    const acts = going?.slot === i ? [] : isEmpty(d) ? [button("attach-" + i, "Attach …", "operate", () => attach(v, i))]
      : [running && button("resize-" + i, "Resize …", "operate", () => resize(v, i)), running && !going && button("move-" + i, "Move …", "operate", () => move(v, i, follow)),
         button("detach-" + i, "Detach", "operate", () => detach(v, i), { class: "hurts" })];
    return h("li", {}, h("span", { class: "slot" }, "Disk " + i), h("span", { class: "place" }, isEmpty(d) ? h("span", { class: "muted" }, "empty drive") : h("code", {}, d), size > 0 && h("small", {}, " " + bytes(size))),
      h("span", { class: "actions" }, acts), moving(i));
  }

  function draw() {
    const v = state.vms.get(name), list = v?.spec.disks || [];
    const task = state.info.tasks?.find((t) => t.kind === "disk-move" && t.vm === name), step = task && task.id + task.phase; // somebody else may have begun it
    if (step !== followed && (followed = step)) follow();
    const rows = [...list.map((d, i) => row(v, d, i)), cdromRow(v)].filter(Boolean);
    put(root, rows.length ? rows : h("li", { class: "muted" }, "This VM has no drives."));
  }
  return { element: root, draw, stop: () => clearTimeout(timer) };
}

// unusedDisksCard lists the replicated disks that are in no drive, such as those of deleted VMs.
export function unusedDisksCard() {
  const element = h("section", { class: "card", id: "unused-disks", hidden: true });
  const files = watch(() => "/disks", { stale: (kind) => kind === "gone" || kind === "added", every: () => 10000 });
  const remove = ({ disk, vm }) => confirm({ title: `Delete this disk of ${vm}?`, bad: true, yes: "Delete the disk", text: [`${disk} is deleted from all hosts, with all its data.`],
    act: () => ask("DELETE", `/disks/${encodeURIComponent(disk)}?force=yes`) }).then(files.refresh);
  const row = ([disk, copies]) => h("li", { "data-key": disk }, h("strong", {}, copies[0].vm),
    h("span", { class: "place" }, h("code", {}, disk), h("small", {}, " " + copies.map((f) => `${bytes(f.used)} on ${f.host}, ${f.state}`).join("; "))),
    h("span", { class: "actions" }, button("delete-" + disk, "Delete …", "admin", () => remove(copies[0]), { class: "hurts" })));
  function draw() {
    const all = [...Map.groupBy(files.value || [], (f) => f.disk)], unused = all.filter(([, copies]) => copies.every((f) => f.slot === undefined));
    element.hidden = !unused.length;
    put(element, h("h2", {}, "Disks that no VM uses"), h("ol", { class: "disks" }, unused.map(row)));
  }
  return { element, draw };
}
