// SPDX-License-Identifier: Apache-2.0
// The snapshots of a VM, on whichever hosts they lie.

import { h, put, bytes, when, shown } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { state, watch, eventOf } from "./store.js";
import { confirm } from "./dialog.js";
import { run, button, destroys, destroying } from "./actions.js";
import { clone } from "./create.js";

const hour = 3600;
const soon = 2000, later = 60000; // ms until the list is asked for again

const hosts = (s) => s.hosts || [s.host];
const alone = (s) => s.state === "whole" && !s.temporary && hosts(s).length < 2;
const changing = (s) => s.state === "taking" || s.temporary || s.copying_to || (alone(s) && !s.copy_error);

// status says where a snapshot is, what is under way for it, or what is wrong with it.
function status(s) {
  const part = Math.min(0.99, (s.done_bytes || 0) / s.total_bytes);
  const busy = (text) => h("span", { class: "muted" }, s.total_bytes ? [`${text}: ${Math.floor(part * 100)} % of ${bytes(s.total_bytes)} `, h("progress", { value: part, max: 1, "aria-label": "copied" })] : text + " …");
  if (s.state === "taking") return busy(`being taken on ${s.host}`);
  if (s.state !== "whole") return h("span", { class: "bad-text" }, `failed: ${s.error}`);
  if (!alone(s)) return h("span", { class: "muted" }, `${bytes(s.bytes)} on ${hosts(s).join(" and ")}`, s.temporary && ", temporary for a clone");
  const only = `${bytes(s.bytes)}, only on ${s.host}`;
  if (s.copying_to) return busy(`${only}; being copied to ${s.copying_to}`);
  return h("span", { class: s.copy_error ? "bad-text" : "muted" }, only, s.copy_error && `: ${s.copy_error}`);
}

export function snapshotsCard(name) {
  const root = h("ol", { class: "disks" }), bar = h("span", { class: "actions" }), by = h("div");
  const element = h("section", { class: "card" }, h("div", { class: "bar" }, h("h2", {}, "Snapshots"), bar), by, root);
  const snapshots = watch(() => vmPath(name, "/snapshots"), { stale: (kind, m) => kind === "tasks" || eventOf(name)(kind, m),
    every: (list) => (list?.some(changing) ? soon : list?.some(alone) ? 5 * soon : later) });
  const look = snapshots.refresh;

  async function take(v) {
    if (await run(`a snapshot of ${v.name} is being taken`, "POST", vmPath(name, "/snapshots"))) look();
  }

  async function remove(s) {
    if (await confirm({ title: `Delete the snapshot ${s.name}?`, bad: true, yes: "Delete", text: ["The snapshot is permanently deleted from all hosts."] })) {
      await run(`the snapshot ${s.name} was deleted`, "DELETE", vmPath(name, "/snapshots/" + encodeURIComponent(s.name) + "?force=yes"));
      look();
    }
  }

  async function restore(v, s) {
    const running = v.power;
    if (await confirm({ title: `Restore the snapshot of ${when(new Date(s.taken))}?`, bad: true, yes: running ? "Stop the VM and restore" : "Restore",
      text: [`The disks of ${name} are rolled back. Everything written since the snapshot is lost, so take another snapshot first if you may need that data.`, running && "The VM is stopped immediately, and then started again from the restored disks."].filter(Boolean),
      fields: [h("label", { class: "check" }, h("input", { type: "checkbox", name: "resume", id: "ask-resume" }), "resume the programs that were running, instead of booting"),
        h("label", {}, "If a disk of the snapshot was replaced by another", h("select", { name: "others", id: "ask-others" },
          h("option", { value: "" }, "restore nothing"), h("option", { value: "keep" }, "keep the other disk"), h("option", { value: "overwrite" }, "overwrite the other disk")))],
      act: (q) => ask("POST", vmPath(name, `/snapshots/${encodeURIComponent(s.name)}/restore?force=yes`), { ...(running && { stop: true, start: true }), ...(q.resume && { resume: true }), ...(q.others && { other_disks: q.others }) }) })) look();
  }

  async function plan(v) {
    const now = v.schedule, path = vmPath(name, "/schedule");
    const save = destroying("PUT", path, (q) => ({ every_seconds: Math.round(q.every * hour), keep: Number(q.keep) }));
    await confirm({ title: `Snapshot schedule for ${name}`, yes: "Save", text: ["The oldest scheduled snapshots are deleted when there are too many. Snapshots taken by hand are never deleted. Clear the interval to turn the schedule off."],
      fields: [h("label", {}, "Interval in hours", h("input", { type: "number", name: "every", id: "ask-every", min: 0.1, step: "any", value: now ? now.every_seconds / hour : 24 })),
        h("label", {}, "How many to keep", h("input", { type: "number", name: "keep", id: "ask-keep", min: 1, max: 1000, required: true, value: now ? now.keep : 7 }))],
      act: (q) => (q.every ? save(q) : ask("DELETE", path)) });
  }

  function schedule(s) {
    if (!s) return null;
    const every = s.every_seconds / hour;
    return h("p", { class: s.trouble ? "bad-text small" : "muted small" }, `A snapshot is taken every ${every === 1 ? "hour" : +every.toFixed(1) + " hours"}, and ${s.keep} are kept. The next is due at ${when(new Date(s.next))}.`, s.trouble && ` The last one failed: ${s.trouble}`);
  }

  function draw() {
    const v = state.vms.get(name);
    put(bar, v && button("snapshot", "Take a snapshot", "operate", () => take(v)), v && button("schedule", "Schedule …", "admin", () => plan(v)));
    put(by, v ? schedule(v.schedule) : h("p", { class: "muted" }, "To make a VM from one, run ", h("code", {}, `tandem snapshot export ${name} SNAPSHOT FILE`), " and ", h("code", {}, "tandem snapshot import FILE"), "."));
    put(root, shown(snapshots, (list) => !list.length ? h("li", { class: "muted" }, "No snapshots yet. A snapshot saves the VM's memory and disks at one instant, without stopping the VM.")
      : list.toReversed().map((s) => h("li", { class: "snapshot", "data-key": s.name }, h("span", { class: "place" }, when(new Date(s.taken)), !v && h("small", {}, h("br"), s.name)), status(s),
          h("span", { class: "actions" }, v && s.state === "whole" && [button("back-" + s.name, "Restore …", "admin", () => restore(v, s), destroys(v)), button("clone-" + s.name, "Clone …", "admin", () => clone(v, s.name))],
            s.state === "whole" && button("delete-" + s.name, "Delete", "admin", () => remove(s), { class: "hurts" })))), "li"));
  }
  return { element, draw, any: () => snapshots.value?.length > 0 };
}

// deletedCard leads to the snapshots of VMs that no longer exist.
export function deletedCard() {
  const element = h("section", { class: "card", id: "deleted-vms", hidden: true });
  const names = watch(() => "/deleted-vms", { stale: (kind, m) => ["gone", "added"].includes(kind) || (kind === "event" && m.vm && !state.vms.has(m.vm)), every: () => later });
  function draw() {
    const list = (names.value || []).filter((name) => state.loaded && !state.vms.has(name));
    element.hidden = !list.length;
    put(element, h("h2", {}, "Snapshots of deleted VMs"), h("p", { class: "actions" }, list.map((name) => h("a", { href: "#/vm/" + encodeURIComponent(name), "data-key": name }, name))));
  }
  return { element, draw };
}
