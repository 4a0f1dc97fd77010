// SPDX-License-Identifier: Apache-2.0
// A new VM, with what the others have as suggestions.

import { h, diskBytes } from "./dom.js";
import { state, ask, vmPath } from "./store.js";
import { confirm, button } from "./actions.js";
import { choice, singlePointNote } from "./choice.js";

const mib = 2 ** 20;
const name = () => field("Name", "name", { required: true, maxlength: 63, pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]*", placeholder: "web" });

// field is a labelled input; several VMs have one of its suggestions, perhaps.
const field = (label, name, props, known = []) => h("label", { class: "wide" }, label,
  h("input", { name, id: "new-" + name, list: known.length ? "known-" + name : undefined, autocomplete: "off", spellcheck: "false", ...props }),
  known.length > 0 && h("datalist", { id: "known-" + name }, [...new Set(known)].map((value) => h("option", { value }))));
const number = (label, name, props) => h("label", {}, label, h("input", { type: "number", name, id: "new-" + name, required: true, ...props }));
const check = (label, name, on) => h("label", { class: "check" }, h("input", { type: "checkbox", name, id: "new-" + name, checked: on }), label);

async function create() {
  const specs = [...state.vms.values()].map((v) => v.spec), networks = (pattern) => specs.map((s) => pattern.exec(s.network || "")?.[1]).filter(Boolean);
  const bridges = networks(/,bridge=([^,]+)/), switches = networks(/^switch:(.+)/);
  const size = (id, label, placeholder) => h("label", {}, label, h("input", { type: "number", name: "size", id, min: 0.01, step: "any", placeholder }));
  const q = await confirm({ title: "Create a VM", yes: "Create", text: [],
    fields: [
      name(),
      field("Image", "image", { required: true, placeholder: "debian" }, specs.map((s) => s.image).filter(Boolean)),
      choice("Disk", "new-storage", "storage", [
        ["replicated", "replicated: a copy on each host", size("new-replicated-size", "Size in GiB", "image's size")],
        ["shared", "shared: on a store or a device", field("Address", "disk", { required: true, pattern: "(nbds?://|block:)[^,]+", placeholder: "nbd://10.0.0.9/web" }),
          size("new-size", "Size in GiB, for a new disk", "existing disk"), singlePointNote("store")],
        ["none", "none"]]),
      choice("Network", "new-link", "link", [
        ["bridge", "a bridge on each host", h("label", {}, "Bridge", h("input", { name: "bridge", id: "new-bridge", required: true, maxlength: 15, pattern: "[^,\\/:\\s]+", value: bridges.at(-1) || "br0" }))],
        ["switch", "a tandem switch", field("Address", "switch", { required: true, placeholder: "10.0.0.9:7077", value: switches.at(-1) }, switches), singlePointNote("switch")],
        ["none", "none"]]),
      number("CPUs", "cpus", { min: 1, max: 64, value: 1 }),
      number("Memory in MiB", "memory", { min: 16, value: 1024 }),
      h("label", {}, "TCP port to monitor", h("input", { type: "number", name: "port", id: "new-port", min: 1, max: 65535, placeholder: "none" })),
      check("keep a backup on another host (FT)", "ft", true), check("start the VM now", "start", true),
    ],
    act: (q) => ask("POST", "/vms", { name: q.name.trim(), ft: !!q.ft, start: !!q.start, spec: specOf(q) }) });
  if (q) location.hash = "#/vm/" + encodeURIComponent(q.name.trim());
}

// tapName is a name of at most 15 characters that no other VM's tap has.
function tapName(vm) {
  const taken = new Set([...state.vms.values()].flatMap((v) => [v.spec.network || "", ...v.spec.more_networks || []]).map((n) => /^tap:([^,]+)/.exec(n)?.[1]));
  for (let n = 0; ; n++) {
    const tap = `vm-${vm.slice(0, 11 - String(n).length)}-${n}`;
    if (!taken.has(tap)) return tap;
  }
}

function specOf(q) {
  const s = { image: q.image.trim(), cpus: Number(q.cpus), memory: Math.round(q.memory * mib) };
  s.disks = [...({ replicated: ["replicated"], shared: [q.disk?.trim()] }[q.storage] || []), "empty", "empty"]; // drives for later, as tandem create adds them
  if (q.size) s.disk_sizes = [diskBytes(q.size)];
  if (q.link === "bridge") s.network = `tap:${tapName(q.name.trim())},bridge=${q.bridge}`;
  if (q.link === "switch") s.network = "switch:" + q.switch.trim();
  if (q.port) s.service_port = Number(q.port);
  return s;
}

// clone makes a VM whose disks hold what those of another do now, or did in a snapshot.
export async function clone(v, snapshot) {
  const q = await confirm({ title: `Clone ${v.name}`, yes: "Clone",
    text: [snapshot ? "The new VM starts with the disks of that snapshot." : "The new VM gets copies of the disks as they are now. The original VM is not interrupted.", "The new VM has its own MAC address, but keeps the same host name until you change it in the guest."],
    fields: [name(), check("start the new VM when its disks are copied", "start", true)],
    act: (q) => ask("POST", vmPath(v.name, "/clone"), { name: q.name.trim(), start: !!q.start, ...(snapshot && { snapshot }) }) });
  if (q) location.hash = "#/vm/" + encodeURIComponent(q.name.trim());
}

export const createButton = () => button("create", "Create a VM …", "admin", create, { class: "main" });
