// SPDX-License-Identifier: Apache-2.0
// What the operator expects of a guest, and what happens if it does not do that.

import { h } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";
import { menu } from "./hardware.js";

export const lines = (label, name, list, placeholder) => h("label", { class: "wide" }, label,
  h("textarea", { name, id: "ask-" + name, rows: 3, spellcheck: "false", placeholder }, (list || []).join("\n")));
export const linesOf = (text) => text.split(/\r?\n/).map((line) => line.trim()).filter(Boolean);

// changesOf leaves out what stays, because a token may have the right to change only some of these.
function changesOf(spec, q) {
  const wanted = { service_address: q.address.trim(), checks: linesOf(q.checks), check_commands: linesOf(q.commands), on_check_failure: q.failure, on_poweroff: q.poweroff, start_timeout: q.start.trim() };
  const now = { service_address: "", checks: [], check_commands: [], on_check_failure: "report", on_poweroff: "report", start_timeout: "", ...spec };
  const changed = Object.entries(wanted).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(now[name]));
  return { service_port: Number(q.port), ...(changed.length > 0 && { settings: Object.fromEntries(changed) }) };
}

const edit = ({ name, spec }) => confirm({ title: `Checks of ${name}`, yes: "Save",
  text: ["Say what a working service answers. Write one check on each line."],
  fields: [
    h("label", {}, "Address that clients use", h("input", { name: "address", id: "ask-address", placeholder: "found by itself", value: spec.service_address, autocomplete: "off" })),
    h("label", {}, "Port that must accept connections", h("input", { type: "number", name: "port", id: "ask-port", min: 1, max: 65535, placeholder: "none", value: spec.service_port || undefined })),
    lines("Checks", "checks", spec.checks, "http:80/health,status=200\ntcp:6379,send=PING\\r\\n,expect=PONG"),
    lines("Commands for the guest agent", "commands", spec.check_commands, "pg_isready,period=10s"),
    menu("If a check keeps failing", "failure", [["report", "report it"], ["reboot", "reboot the guest"]], spec.on_check_failure || "report"),
    h("label", {}, "Time to start before a reboot", h("input", { name: "start", id: "ask-start", placeholder: "30m", value: spec.start_timeout, autocomplete: "off" })),
    menu("If the guest powers off", "poweroff", [["report", "report it"], ["start", "start it again"]], spec.on_poweroff || "report")],
  act: (q) => ask("PATCH", vmPath(name), changesOf(spec, q)) });

export const checksButton = (v) => button("do-service", "Checks …", "operate", () => edit(v));

// checkFacts are rows for the list of a VM's settings.
export const checkFacts = (s) => [
  ["Clients use", s.service_address],
  ...[...(s.checks || []), ...(s.check_commands || [])].map((check) => ["Check", check]),
  ["If a check fails", s.on_check_failure], ["Time to start", s.start_timeout], ["If it powers off", s.on_poweroff]];
