// SPDX-License-Identifier: Apache-2.0
// How a VM boots, its CD-ROM drive, its network cards, and what happens when its guest crashes.

import { h } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { confirm } from "./dialog.js";
import { run, button } from "./actions.js";

// The daemon gives this label to every VM that boots through UEFI or BIOS, even if its image names the firmware.
export const hasPCFirmware = (v) => !!v?.spec.labels?.includes("x86-64 firmware");
export const networksOf = (s) => [s.network, ...(s.more_networks || [])].filter((n) => n && n !== "none");

export const menu = (label, name, options, chosen) => h("label", {}, label,
  h("select", { name, id: "ask-" + name }, options.map(([value, text]) => h("option", { value, selected: value === chosen }, text))));
export const crashMenu = (chosen) => menu("If the guest crashes", "on_crash", [["reset", "reset it"], ["report", "only report it"]], chosen);
export const backupsMenu = (chosen) => menu("Backups, with FT", "backups", [["1", "one"], ["2", "two, on three servers"]], chosen);
export const isoField = (props) => h("label", { class: "wide" }, "ISO image: its path on one of the hosts",
  h("input", { name: "cdrom", id: "ask-cdrom", pattern: "/.+", placeholder: "/srv/iso/debian-13-netinst.iso", autocomplete: "off", spellcheck: "false", ...props }));

const set = (v, settings) => ask("PATCH", vmPath(v.name), { settings });
const whileOff = (v) => (v.power ? { disabled: true, title: "shut the VM down first" } : {});
const defaultOrder = "disk,cdrom";
export const bootOrder = (s) => s.boot_order || defaultOrder;

const crash = (v) => confirm({ title: `Crash policy of ${v.name}`, yes: "Save", text: ["A guest has crashed when its kernel panics or its watchdog expires."],
  fields: [crashMenu(v.spec.on_crash || "report")], act: (q) => set(v, q) });

const backups = (v) => confirm({ title: `Backups of ${v.name}`, yes: "Save", text: ["With two backups the VM is still protected after it loses a host. The change applies at once."],
  fields: [backupsMenu(String(v.spec.backups || 1))], act: (q) => set(v, { backups: Number(q.backups) }) });

const boot = (v) => confirm({ title: `Boot order of ${v.name}`, yes: "Save", text: ["The firmware boots from the first of these devices that holds a system."],
  fields: [menu("Order", "boot_order", [...new Set([defaultOrder, "cdrom,disk", "disk", "cdrom", bootOrder(v.spec)])].map((o) => [o, o.replaceAll(",", ", ")]), bootOrder(v.spec))],
  act: (q) => set(v, q) });

const cards = (v) => confirm({ title: `Network cards of ${v.name}`, yes: "Save",
  text: ["Write one card on each line. For example: route:10.0.0.50, tap:fw1,bridge=br0,vlan=20 or switch:10.0.0.9:7077",
    ...(v.power ? ["While the VM runs, only the addresses, mtu= and dns= of its routed card can change."] : [])],
  fields: [h("label", { class: "wide" }, "Cards", h("textarea", { name: "cards", id: "ask-cards", rows: 4, spellcheck: "false" }, networksOf(v.spec).join("\n")))],
  act(q) {
    const [network = "none", ...more] = q.cards.split(/\s+/).filter(Boolean);
    return set(v, { network, more_networks: more });
  } });

const deletion = (v) => confirm({ title: `Deletion protection of ${v.name}`, yes: "Save", text: ["While it is on, the VM cannot be deleted, nor rewound or restored in place."],
  fields: [menu("Deletion protection", "deletion", [["on", "on"], ["off", "off"]], v.spec.deletion_protection ? "on" : "off")], act: (q) => set(v, { deletion_protection: q.deletion === "on" }) });

export const hardwareButtons = (v) => [
  v.ft && button("do-backups", "Backups …", "operate", () => backups(v)),
  hasPCFirmware(v) && button("do-boot", "Boot order …", "operate", () => boot(v), whileOff(v)),
  button("do-cards", "Network cards …", "operate", () => cards(v), v.routed_card ? {} : whileOff(v)),
  button("do-crash", "Crash policy …", "operate", () => crash(v)),
  button("do-deletion", "Deletion protection …", "admin", () => deletion(v)),
];

const insert = (v) => confirm({ title: `Insert a disc into ${v.name}`, yes: "Insert", text: ["The image is first copied to the VM's hosts, which can take some minutes."],
  fields: [isoField({ required: true })], act: (q) => ask("PUT", vmPath(v.name, "/cdrom"), { file: q.cdrom }) });

// cdromRow is the CD-ROM drive in the list of disks, if the VM can have one.
export function cdromRow(v) {
  if (!hasPCFirmware(v)) return null;
  const disc = v.spec.cdrom, loaded = disc && disc !== "empty";
  const actions = !disc ? button("add-cdrom", "Add a drive", "operate", () => run(`${v.name} has a CD-ROM drive`, "PATCH", vmPath(v.name), { settings: { cdrom: "empty" } }), whileOff(v))
    : [button("insert", "Insert …", "admin", () => insert(v)), loaded && button("eject", "Eject", "operate", () => run(`the disc of ${v.name} is ejected`, "DELETE", vmPath(v.name, "/cdrom")))];
  return h("li", {}, h("span", { class: "slot" }, "CD-ROM"), h("span", { class: "place" }, loaded ? h("code", {}, disc) : h("span", { class: "muted" }, disc ? "empty drive" : "no drive")),
    h("span", { class: "actions" }, actions));
}
