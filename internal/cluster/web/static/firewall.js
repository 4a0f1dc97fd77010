// SPDX-License-Identifier: Apache-2.0
// The rules of a VM's firewall, and the packets that were dropped.

import { ask, vmPath } from "./api.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";
import { lines, linesOf } from "./checks.js";

const edit = ({ name, spec }) => confirm({ title: `Firewall of ${name}`, yes: "Save",
  text: ["Write one rule on each line. Only what the rules name reaches the guest, together with answers to what it has sent. Without any rule, everything does."],
  fields: [lines("Rules", "allow", spec.allow, "tcp:443\ntcp:5432,from=web")],
  act: (q) => ask("PATCH", vmPath(name), { settings: { allow: linesOf(q.allow) } }) });

export const firewallButton = (v) => button("do-firewall", "Firewall …", "operate", () => edit(v));

// packetFacts are rows for the list of a VM's settings.
export const packetFacts = (v) => [
  ...(v.spec.allow || []).map((rule) => ["Allowed", rule]),
  ["Firewall", v.firewall?.pending && "the primary does not have the newest rules yet"],
  ...(v.firewall?.unknown || []).map((name) => ["Firewall", `from=${name} admits nobody, until a VM of that name has an address`]),
  ...(v.dropped || []).map((d) => ["Dropped packets", `${d.packets} ${d.explanation}` + (d.last ? ` (the last was ${d.last})` : "")])];
