// SPDX-License-Identifier: Apache-2.0
// What can be done, as buttons. What hurts is asked for twice.

import { h, mount, toast, forgetTrouble } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { state, may } from "./store.js";
import { confirm } from "./dialog.js";

const needsConfirmation = (e) => e.code === "needs-confirmation";
const lossOf = (e) => e.message.replace(/; this must be confirmed$/, "") + ".";
const pressAgain = (e) => new Error(lossOf(e) + " Press the button again to confirm.");

// confirming makes the act of a dialog whose request the daemon may want confirmed. The dialog shows the
// warning, and submitting the same values again confirms them.
export const confirming = (method, path, bodyOf) => twice(bodyOf, (body, sure) => ask(method, path, sure ? { ...body, force: true } : body));

// destroying is confirming for a request that may destroy data. The daemon says what would be lost.
export const destroying = (method, path, bodyOf) => twice(bodyOf, (body, sure) => ask(method, sure ? path + "?force=yes" : path, body));

function twice(bodyOf, send) {
  let warned;
  return async (values) => {
    const body = bodyOf(values), text = JSON.stringify(body);
    try {
      await send(body, text === warned);
    } catch (e) {
      if (!needsConfirmation(e)) throw e;
      warned = text;
      throw pressAgain(e);
    }
  };
}

// run asks for something, says what came of it, and whether it was done.
export async function run(what, ...request) {
  forgetTrouble();
  try {
    await ask(...request);
    toast(what);
    return true;
  } catch (e) {
    toast(e.message, true);
    return false;
  }
}

// button makes one that its role may press.
export function button(id, label, role, act, props = {}) {
  const allowed = may(role);
  return h("button", { type: "button", id, onclick: act, disabled: !allowed, title: allowed ? undefined : `needs the role ${role}`, ...props }, label);
}

const change = (v, q, what) => run(what, "PATCH", vmPath(v.name), q);

// start asks first if the daemon says that something would be lost.
async function start(v) {
  forgetTrouble();
  try {
    await ask("PATCH", vmPath(v.name), { power: true });
    toast(`${v.name} is being started`);
  } catch (e) {
    if (!needsConfirmation(e)) return toast(e.message, true);
    if (await confirm({ title: `Start ${v.name}?`, bad: true, yes: "Start anyway", text: [lossOf(e)] })) change(v, { power: true, force: true }, `${v.name} is being started`);
  }
}

async function stop(v) {
  if (await confirm({ title: `Stop ${v.name}?`, bad: true, yes: "Stop the VM",
    text: ["The VM is powered off immediately, as in a power cut. Data that the guest has not written to disk is lost.", "To let the guest stop cleanly, use Shut down instead."] }))
    change(v, { power: false, force: true }, `${v.name} is being stopped`);
}

async function shutdown(v) {
  if (await confirm({ title: `Shut down ${v.name}?`, yes: "Shut down", text: ["This presses the VM's power button, which asks the guest to stop its programs and power off. If the guest ignores the button, use Stop."] }))
    run(`${v.name} was asked to shut down`, "POST", vmPath(v.name, "/shutdown"));
}

async function reset(v) {
  if (await confirm({ title: `Reset ${v.name}?`, bad: true, yes: "Reset the VM", text: ["The guest reboots immediately. Data that it has not written to disk is lost."] }))
    run(`${v.name} was reset`, "POST", vmPath(v.name, "/reset?force=yes"));
}

async function unprotect(v) {
  if (await confirm({ title: `Disable fault tolerance for ${v.name}?`, bad: true, yes: "Disable FT", text: ["The backup is stopped and not replaced. If the primary's host then fails, the VM goes down and has to boot again from its disks."] }))
    change(v, { ft: false }, `FT is disabled for ${v.name}`);
}

async function fail(v) {
  if (await confirm({ title: `Test the failover of ${v.name}?`, bad: true, yes: "Kill the primary",
    text: [`The primary on ${v.primary?.node} is killed, as by kill -9, and ${v.backups_ready > 1 ? "one of the backups" : "the backup on " + v.backup?.node} takes over.`,
      "Connections stay open. " + (v.backups_ready > 1 ? "The other backup keeps the VM protected." : "The VM is unprotected until it has a new backup, which takes a few seconds.")] }))
    run(`the primary of ${v.name} was killed`, "POST", vmPath(v.name, "/test-failover"));
}

// acceptsGaps asks the daemon which VMs a move would leave without a backup. If there are any, the user must confirm.
async function acceptsGaps(path) {
  const gaps = await ask("GET", path).catch(() => []); // the move itself reports the error
  return !gaps.length || confirm({ title: "Interrupt the protection?", bad: true, yes: "Move anyway",
    text: gaps.map((g) => `${g.vm} will not be protected until it has a new backup: ${g.reason}.`) });
}

async function move(v) {
  const possible = await ask("GET", vmPath(v.name, "/moves")).catch((e) => toast(e.message, true));
  if (!possible?.length) return possible && toast(`no other host can take a copy of ${v.name} now`, true);
  const backups = [v.backup, ...(v.more_backups || [])].filter(Boolean), option = (value, more = "") => h("option", { value }, value + more);
  const from = h("select", { name: "from", id: "ask-from" }, backups.map((c) => option(c.node))), to = h("select", { name: "to", id: "ask-to" });
  const role = h("select", { name: "role", id: "ask-role", onchange: offer }, [...new Set(possible.map((m) => m.role))].map((name) => option(name)));
  function offer() {
    from.disabled = role.value !== "backup";
    mount(to, possible.filter((m) => m.role === role.value).map((m) => option(m.to, backups.some((c) => c.node === m.to) ? " (has a backup)" : "")));
  }
  offer();
  const q = await confirm({ title: `Migrate ${v.name}`, yes: "Migrate",
    text: ["This is a live migration: connections stay open. A new copy is made before the old one is removed. If that is impossible, you are asked to confirm."],
    fields: [h("label", {}, "Copy to move", role), backups.length > 1 && h("label", {}, "Which backup", from), h("label", {}, "To host", to)] });
  if (q && await acceptsGaps(vmPath(v.name, "/move-gaps?" + new URLSearchParams(q)))) run(`the ${q.role} of ${v.name} is moving to ${q.to}`, "POST", vmPath(v.name, "/move"), q);
}

export const isReplicated = (disk) => /^replicated(:|,|$)/.test(disk);

async function remove(v) {
  const replicated = v.spec.disks?.some(isReplicated);
  if (await confirm({ title: `Delete ${v.name}?`, bad: true, yes: "Delete the VM",
    text: ["The VM is stopped as in a power cut, so a running guest loses what it has not written to disk. Its definition and history are deleted.",
      replicated ? "Its snapshots and shared disks are kept. Its replicated disks stay on the hosts, and the overview lists them, unless you delete them too." : "Its disks and snapshots are kept."],
    fields: replicated ? [h("label", { class: "check" }, h("input", { type: "checkbox", name: "disks", id: "ask-disks" }), "also delete its replicated disks, with all their data")] : [],
    act: (q) => ask("DELETE", vmPath(v.name, q.disks ? "?disks=delete&force=yes" : "?force=yes")) })) location.hash = "#/";
}

async function size(v) {
  const mib = 2 ** 20;
  await confirm({ title: `CPUs and memory of ${v.name}`, yes: "Save",
    text: ["Changes take effect when you shut the VM down and start it again. Rebooting the guest is not enough."],
    fields: [h("label", {}, "CPUs", h("input", { type: "number", name: "cpus", id: "ask-cpus", min: 1, max: 64, required: true, value: v.spec.cpus })),
      h("label", {}, "Memory in MiB", h("input", { type: "number", name: "memory", id: "ask-memory", min: 16, required: true, value: v.spec.memory / mib }))],
    act: confirming("PATCH", vmPath(v.name), (q) => ({ cpus: Number(q.cpus), memory: Math.round(q.memory * mib) })) });
}

export const sizeButton = (v) => button("do-size", "CPUs and memory …", "operate", () => size(v));

// destroys are the properties of a button that deletion protection disables.
export const destroys = (v) => ({ class: "hurts", ...(v.spec.deletion_protection && { disabled: true, title: "the VM has deletion protection" }) });

// vmActions are the buttons of a VM.
export function vmActions(v, clone) {
  const running = v.primary?.state === "running", copies = button("do-clone", "Clone …", "admin", () => clone(v), v.template ? { class: "main" } : {});
  const off = !v.power && !v.primary;
  const mark = button("do-template", v.template ? "Convert to VM" : "Convert to template", "admin", () =>
    run(v.template ? `${v.name} can be started again` : `${v.name} is now a template that you can clone`, "PUT", vmPath(v.name, "/template"), { template: !v.template }));
  if (v.template) return [copies, mark, button("do-delete", "Delete …", "admin", () => remove(v), destroys(v))];
  const list = [
    v.power && v.primary?.state !== "powered off"
      ? button("do-stop", "Stop", "operate", () => stop(v), { class: "hurts" })
      : button("do-start", "Start", "operate", () => start(v), { class: "main" }),
    running && v.power && button("do-shutdown", "Shut down", "operate", () => shutdown(v), { class: "hurts" }),
    running && button("do-reset", "Reset", "operate", () => reset(v), { class: "hurts" }),
    v.ft ? button("do-ft", "Disable FT", "operate", () => unprotect(v), { class: "hurts" })
         : button("do-ft", "Enable FT", "operate", () => change(v, { ft: true }, `FT is enabled for ${v.name}`)),
    running && button("do-move", "Migrate …", "operate", () => move(v)),
    (v.protected || v.paired) && button("do-fail", "Test failover", "operate", () => fail(v), { class: "hurts" }),
    v.spec.disks?.length > 0 && copies, off && mark,
    button("do-delete", "Delete …", "admin", () => remove(v), destroys(v)),
  ];
  return list.filter(Boolean);
}

async function evacuate(n) {
  const q = await confirm({ title: `Evacuate ${n.name}?`, yes: "Evacuate",
    text: [`Its ${n.primaries} primaries and ${n.backups} backups move to other hosts, and the host gets no new copies until you restore it.`,
      "The disks of stopped VMs and templates, and its snapshots, are copied to other hosts."],
    fields: [h("label", { class: "check" }, h("input", { type: "checkbox", name: "force", id: "ask-force" }), "even if VMs lose their protection as a result")] });
  if (q && await acceptsGaps(`/nodes/${encodeURIComponent(n.name)}/evacuation-gaps?force=${!!q.force}`)) run(`${n.name} is being evacuated`, "PATCH", "/nodes/" + encodeURIComponent(n.name), { evacuation: q.force ? "force" : "evacuate" });
}

// bury takes a host out of the cluster for good. Somebody must have seen that it is off: no one else can tell a dead
// host from one that is cut off, and copies on it may still run.
async function bury(n) {
  const path = "/nodes/" + encodeURIComponent(n.name);
  let warned = false;
  const q = await confirm({ title: `Remove ${n.name} from the cluster?`, bad: true, yes: "Remove the host",
    text: ["To come back, the host will have to join the cluster again. The other hosts get new certificates.", "Switch the host off first. If it is still running, its VMs could run twice (split brain)."],
    fields: [h("label", { class: "check" }, h("input", { type: "checkbox", name: "off", id: "ask-off", required: true }), `${n.name} is switched off and will stay off`)],
    act: async () => {
      if (!n.dead) await ask("PATCH", path, { dead: true });
      try {
        await ask("DELETE", warned ? path + "?force=yes" : path);
      } catch (e) {
        warned = needsConfirmation(e);
        throw warned ? pressAgain(e) : e;
      }
    } });
  if (q) toast(`${n.name} was removed`);
}

// nodeActions are the buttons of a host.
export function nodeActions(n) {
  const list = [n.gone && button("remove-" + n.name, "Remove …", "admin", () => bury(n), { class: "hurts" })];
  if (!n.witness)
    list.push(n.evacuation || n.cordoned
      ? button("restore-" + n.name, "Restore", "operate", () => run(`${n.name} can run VMs again`, "PATCH", "/nodes/" + encodeURIComponent(n.name), { evacuation: "", cordoned: false }))
      : button("evacuate-" + n.name, "Evacuate …", "operate", () => evacuate(n)));
  return list.filter(Boolean);
}
