// SPDX-License-Identifier: Apache-2.0
// A new VM, with what the others have as suggestions.

import { h, put, diskBytes } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { state } from "./store.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";
import { choice, singlePointNote } from "./choice.js";
import { networksOf, backupsMenu, crashMenu, isoField } from "./hardware.js";

const mib = 2 ** 20;
const name = () => field("Name", "name", { required: true, maxlength: 63, pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]*", placeholder: "web" });

// field is a labelled input; several VMs have one of its suggestions, perhaps.
const field = (label, name, props, known = []) => h("label", { class: "wide" }, label,
  h("input", { name, id: "new-" + name, list: known.length ? "known-" + name : undefined, autocomplete: "off", spellcheck: "false", ...props }),
  known.length > 0 && h("datalist", { id: "known-" + name }, [...new Set(known)].map((value) => h("option", { value }))));
const number = (label, name, props) => h("label", {}, label, h("input", { type: "number", name, id: "new-" + name, required: true, ...props }));
const check = (label, name, on) => h("label", { class: "check" }, h("input", { type: "checkbox", name, id: "new-" + name, checked: on }), label);

const slots = 7; // for a VM's disks, drives and network cards together
const maxCards = slots - 1;
const allNetworks = () => [...state.vms.values()].flatMap((v) => networksOf(v.spec));
const inUse = (pattern) => allNetworks().map((n) => pattern.exec(n)?.[1]).filter(Boolean);

// card is the fields of one network card. Their names end in its number, which is empty for the first.
function card(n) {
  const bridges = inUse(/,bridge=([^,]+)/), switches = inUse(/^switch:([^,]+)/);
  const vlan = () => h("label", {}, "VLAN", h("input", { type: "number", name: "vlan" + n, min: 1, max: 4094, placeholder: "untagged" }));
  return choice(`Network ${n}`.trim(), "new-link" + n, "link" + n, [
    ["bridge", "a bridge on each host", h("label", {}, "Bridge", h("input", { name: "bridge" + n, id: "new-bridge" + n, required: true, maxlength: 15, pattern: "[^,\\/:\\s]+", value: bridges.at(-1) || "br0" })), vlan()],
    ["route", "a routed address", field("IPv4 address, IPv6 address, both, or the word private", "route" + n, { required: true, placeholder: "10.0.0.50,2001:db8::50" })],
    ["switch", "a tandem switch", field("Address", "switch" + n, { required: true, placeholder: "10.0.0.9:7077", value: switches.at(-1) }, switches), vlan(), singlePointNote("switch")],
    ["none", "none"]]);
}

function cards() {
  let count = 1;
  const add = h("button", { type: "button", id: "new-card", onclick() {
    add.before(h("div", {}, card(++count)));
    add.hidden = count === maxCards;
  } }, "Add a network card");
  return [card(""), add];
}

// imageField offers the images of all hosts, as soon as they are known. It also takes a path.
function imageField() {
  const label = field("Image", "image", { required: true }), offer = h("p", { class: "actions small", id: "new-images" }, "Loading the images …");
  const choose = (name) => h("button", { type: "button", onclick: () => (label.querySelector("input").value = name) }, name);
  ask("GET", "/images").then((list) => {
    const names = [...new Set(list.filter((i) => !i.problem).map((i) => i.name))].sort();
    put(offer, names.length ? names.map(choose) : "The cluster has no image yet: build one with tandem image build.");
  }, (e) => put(offer, "The images cannot be listed: " + e.message));
  return [label, offer];
}

async function create() {
  const size = (id, label, placeholder) => h("label", {}, label, h("input", { type: "number", name: "size", id, min: 0.01, step: "any", placeholder }));
  const replicatedSize = size("new-replicated-size", "Size in GiB", "image's size");
  const firmware = () => h("label", {}, "Firmware", h("select", { name: "firmware" }, h("option", { value: "uefi" }, "UEFI"), h("option", { value: "bios" }, "BIOS")));
  const devices = () => h("label", {}, "Devices", h("select", { name: "bus" }, h("option", { value: "" }, "virtio"),
    h("option", { value: "nvme" }, "NVMe and e1000e"), h("option", { value: "sata" }, "SATA and e1000e")));
  const source = choice("Start from", "new-source", "source", [
    ["image", "an image", imageField(),
      h("label", {}, "Boot", h("select", { name: "firmware", id: "new-firmware" }, h("option", { value: "" }, "its kernel directly"), h("option", { value: "uefi" }, "through UEFI"), h("option", { value: "bios" }, "through BIOS")))],
    ["iso", "an installer's ISO image", isoField({ required: true }), firmware(), devices()],
    ["disk", "a shared disk that holds a system", firmware(), devices()]]);
  source[0].lastChild.addEventListener("change", (e) => { // without an image, a new disk has no size of its own
    const required = e.target.value !== "image";
    Object.assign(replicatedSize.lastChild, { required, placeholder: required ? "" : "image's size" });
  });
  const q = await confirm({ title: "Create a VM", yes: "Create", text: [],
    fields: [
      name(), source,
      choice("Disk", "new-storage", "storage", [
        ["replicated", "replicated: a copy on each host", replicatedSize],
        ["shared", "shared: on a store or a device", field("Address", "disk", { required: true, pattern: "(nbds?://|block:)[^,]+", placeholder: "nbd://10.0.0.9/web" }),
          size("new-size", "Size in GiB, for a new disk", "existing disk"), singlePointNote("store")],
        ["none", "none"]]),
      cards(),
      h("label", {}, "Engine", h("select", { name: "engine", id: "new-engine" }, h("option", { value: "" }, "emulator, with replay"), h("option", { value: "kvm" }, "KVM, with checkpoints (experimental)"))),
      number("CPUs", "cpus", { min: 1, max: 64, value: 1 }),
      number("Memory in MiB", "memory", { min: 16, value: 1024 }),
      h("label", {}, "TCP port to monitor", h("input", { type: "number", name: "port", id: "new-port", min: 1, max: 65535, placeholder: "none" })),
      crashMenu("reset"), backupsMenu("1"),
      check("keep a backup on another host (FT)", "ft", true), check("start the VM now", "start", true),
    ],
    act: (q) => ask("POST", "/vms", { name: q.name.trim(), ft: !!q.ft, start: !!q.start, spec: specOf(q) }) });
  if (q) location.hash = "#/vm/" + encodeURIComponent(q.name.trim());
}

// tapName is a name of at most 15 characters that is not taken yet. It is added to those that are.
function tapName(vm, taken) {
  for (let n = 0; ; n++) {
    const tap = `vm-${vm.slice(0, 11 - String(n).length)}-${n}`;
    if (!taken.has(tap)) return taken.add(tap), tap;
  }
}

function cardsOf(q) {
  const taps = new Set(inUse(/^tap:([^,]+)/));
  return Object.keys(q).filter((key) => key.startsWith("link") && q[key] !== "none").map((key) => {
    const n = key.slice("link".length), vlan = q["vlan" + n] ? ",vlan=" + q["vlan" + n] : "";
    const network = {
      bridge: () => `tap:${tapName(q.name.trim(), taps)},bridge=${q["bridge" + n]}`,
      route: () => "route:" + q["route" + n].split(/[\s,]+/).filter(Boolean).join(","),
      switch: () => "switch:" + q["switch" + n].trim(),
    }[q[key]]();
    return network + vlan + (q.bus ? ",model=e1000e" : "");
  });
}

function specOf(q) {
  const s = { image: q.image?.trim(), cpus: Number(q.cpus), memory: Math.round(q.memory * mib) }, networks = cardsOf(q);
  const bus = q.bus ? ",bus=" + q.bus : "", disks = { replicated: ["replicated" + bus], shared: [q.disk?.trim() + bus] }[q.storage] || [];
  const free = slots - disks.length - networks.length - (q.cdrom ? 1 : 0);
  s.disks = [...disks, ...["empty", "empty"].slice(0, Math.max(0, free))]; // drives for later, as tandem create adds them
  if (q.size) s.disk_sizes = [diskBytes(q.size)];
  if (networks.length) s.network = networks[0];
  if (networks.length > 1) s.more_networks = networks.slice(1);
  if (q.firmware) Object.assign(s, { arch: "amd64", firmware: q.firmware, cdrom: q.cdrom });
  if (q.on_crash !== "reset") s.on_crash = q.on_crash;
  if (q.ft && q.backups !== "1") s.backups = Number(q.backups);
  if (q.engine) s.engine = q.engine;
  if (q.port) s.service_port = Number(q.port);
  return s;
}

// clone makes a VM whose disks hold what those of another do now, or did in a snapshot.
export async function clone(v, snapshot) {
  const q = await confirm({ title: `Clone ${v.name}`, yes: "Clone",
    text: [snapshot ? "The new VM starts with the disks of that snapshot." : "The new VM gets copies of the disks as they are now. The original VM is not interrupted.", "The new VM has its own MAC address, but keeps the same host name until you change it in the guest.",
      ...(v.template ? [] : ["Its network cards have no cable, because its disks may hold the original's address. Change that in the guest, and then give it a network."]),
      ...(v.template && networksOf(v.spec).some((n) => n.startsWith("route:") && !n.startsWith("route:private")) ? ["It does not take the routed address, so that card has no cable until you give it a network."] : [])],
    fields: [name(), check("start the new VM when its disks are copied", "start", true)],
    act: (q) => ask("POST", vmPath(v.name, "/clone"), { name: q.name.trim(), start: !!q.start, ...(snapshot && { snapshot }) }) });
  if (q) location.hash = "#/vm/" + encodeURIComponent(q.name.trim());
}

export const createButton = () => button("create", "Create a VM …", "admin", create, { class: "main" });
