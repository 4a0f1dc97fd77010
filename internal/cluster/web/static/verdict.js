// SPDX-License-Identifier: Apache-2.0
// Is a VM or the cluster all right, and if not, what is there to do? The daemon's conditions say so, as they do for tandem status.

import { h, when } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { state } from "./store.js";
import { confirm } from "./dialog.js";
import { run, button } from "./actions.js";

const signs = { bad: "▲", wait: "◐", plain: "◌", good: "●" };
const looks = { critical: "bad", warning: "wait", unknown: "wait", info: "plain" };
const lookOf = (c) => (c.muted ? "plain" : looks[c.severity]);

// level is the look of the worst of some conditions that needs attention, if any does.
export const level = (conditions) => ["bad", "wait"].find((look) => conditions?.some((c) => lookOf(c) === look));

const mutePath = (c) => "/mutes/" + encodeURIComponent(c.muted?.condition || c.id);
const lengths = [["0", "until it ends"], ["3600", "for an hour"], ["86400", "for a day"], ["604800", "for a week"]];

const mute = (c, text = "It stays visible, but sends no message and no longer counts for tandem status. All other conditions are reported as usual.", choices = lengths) => confirm({ title: `Mute ${c.id}?`, yes: "Mute",
  text: [text],
  fields: [
    h("label", { class: "wide" }, "Reason", h("input", { name: "reason", id: "ask-reason", required: true, maxlength: 200, autocomplete: "off" })),
    h("label", {}, "How long", h("select", { name: "seconds", id: "ask-seconds" }, choices.map(([value, text]) => h("option", { value }, text))))],
  act: (q) => ask("PUT", mutePath(c), { reason: q.reason, seconds: Number(q.seconds) }) });

export const muteButton = (v) => button("do-mute", "Mute …", "operate", () => mute({ id: v.name },
  "For planned work: the VM's conditions send no message, and its guest is not reset or started automatically. Failovers still happen.", lengths.slice(1)));

const accept = (c) => confirm({ title: `Accept the new address of ${c.vm}?`, yes: "Accept",
  text: ["Do this only if clients know the new address. It also mutes the VM's other doubts."], act: () => ask("POST", vmPath(c.vm, "/accept")) });

function buttons(c) {
  const quiet = { class: "quiet" };
  if (c.muted) return button("unmute-" + c.id, "Unmute", "operate", () => run(`${c.muted.condition || c.id} is reported again`, "DELETE", mutePath(c)), quiet);
  if (c.acceptable) return button("accept-" + c.id, "Accept …", "operate", () => accept(c), quiet);
  return c.severity !== "info" && !state.info.trouble && button("mute-" + c.id, "Mute …", "operate", () => mute(c), quiet);
}

const muteText = ({ until, by, reason }) => `Muted until ${until ? when(new Date(until)) : "it ends"}${by ? " by " + by : ""}: ${reason}`;

const headline = (look, text) => h("strong", {}, h("span", { "aria-hidden": "true" }, signs[look] + " "), text);

// line is a condition, with its remedy below it. open opens a tab, if the page has tabs.
function line(c, at, open) {
  const tab = open && c.topic;
  return h("p", { class: lookOf(c), "data-condition": c.id, "data-key": c.id },
    headline(lookOf(c), (!open && c.vm ? c.vm + ": " : "") + c.summary), c.evidence && ": " + c.evidence,
    c.since && h("small", { class: "muted" }, " since " + when(new Date(c.since))), h("br"),
    c.muted ? muteText(c.muted) : c.remedy, " ",
    c.severity !== "info" && h("a", { href: "manual/reference/conditions.html#" + encodeURIComponent(c.kind), target: "_blank" }, "Runbook"), " ", buttons(c),
    tab && h("button", { type: "button", class: "quiet", id: "remedy-" + at, onclick: () => open(tab) }, `Show the ${tab} ›`));
}

const note = (look, text, more) => h("p", { class: look }, headline(look, text), more && ": " + more);
const card = (id, look, lines) => h("section", { class: "card verdict " + look, id }, lines);

// verdict lists a VM's conditions, the worst first.
export function verdict(v, open) {
  if (v.deleted) return card("verdict", "plain", note("plain", "It is being deleted"));
  if (v.template) return card("verdict", "plain", note("plain", "It is a template, and stays off", "clone it to get a VM."));
  const ofCluster = state.info.trouble ? (state.info.conditions || []).filter((c) => c.component === "etcd") : [];
  const list = [...ofCluster, ...(v.conditions || [])];
  const allWell = !list.length && v.protected && note("good", "All is well", `it runs on ${v.primary.node}, and its backup is ready to take over.`);
  return card("verdict", level(list) || (v.protected ? "good" : "plain"), [allWell, list.map((c, at) => line(c, at, open))]);
}

// clusterVerdict has the first line of tandem status, its advice, the conditions of the cluster, and the worst one of each of some VMs.
export function clusterVerdict(vms) {
  const { summary, advice, conditions } = state.info, urgent = (v) => (!state.unknown.has(v.name) && v.conditions?.find((c) => level([c]))) || [];
  const list = [...vms.flatMap(urgent).slice(0, 3), ...(conditions || [])];
  const look = !summary ? level(list) || "plain" : summary.severity === "info" ? "good" : looks[summary.severity];
  return (!!summary || list.length > 0) && card("cluster-verdict", look, [
    summary && h("p", { class: look, id: "summary" }, headline(look, summary.text)),
    advice && look !== "good" && h("p", { id: "advice" }, advice.text, advice.command && [": ", h("code", {}, advice.command)]),
    list.map((c, at) => line(c, at))]);
}

// unknownNote stands in for the verdict on a VM of which this host knows nothing new.
export const unknownNote = (v) => state.unknown.has(v.name) && h("p", { class: "note wait", "data-key": "unknown" }, "Its state is unknown: this host has no copy of it, and cannot reach etcd.");

// brief has a line for each of a VM's conditions that its status does not say, for its card.
export const brief = (v) => (v.conditions || []).filter((c) => !c.obvious)
  .map((c) => h("p", { class: "muted detail" }, signs[lookOf(c)] + " " + c.summary, c.muted && " (muted)"));
