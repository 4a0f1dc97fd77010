// SPDX-License-Identifier: Apache-2.0
// Is a VM all right, and if not, what is there to do?

import { h } from "./dom.js";
import { state, ask, vmPath } from "./store.js";
import { confirm, button } from "./actions.js";
import { hasAnswers } from "./answers.js";
import { failed, title } from "./health.js";

// A finding is bad, or a reason to wait, or plain. It says what is so and why, what to do, and which tab has more.
const finding = (kind, what, why, remedy, tab) => ({ kind, what, why, remedy, tab });

// notRunning is the only finding about a VM whose state is unknown, or that is not meant to run just now.
function notRunning(v) {
  const f = v.filling;
  if (state.link === "lost") return finding("wait", "Its state is unknown", "this host does not answer", "Open the dashboard of another host.");
  if (state.info.trouble) return finding("bad", "It cannot fail over", "etcd is unavailable", "Bring back a majority of the cluster's machines.", "health");
  if (v.deleted) return finding("plain", "It is being deleted");
  if (v.template) return finding("plain", "It is a template, and stays off", "", "Clone it to get a VM.");
  if (f?.over && !f.intact) return finding("bad", "It cannot start", "its disks are incomplete", "Restore a snapshot, or delete it.", "snapshots");
  if (f && !f.over && !v.power) return finding("wait", "Its disks are being filled", "", "Wait for the task.");
  if (!v.power || v.primary?.state === "powered off") return finding("plain", "It is off", "", "Start it when you need it.");
  if (v.primary?.state === "starting") return finding("wait", "It is starting", "", "Wait a moment.");
}

function service(v) {
  if (v.primary?.state !== "running") return finding("bad", "It should run, but does not", v.detail, "Bring back a host that is down, or see why its start fails.", "events");
  if (hasAnswers(v) && v.guest_answers.verdict === "no") return finding("bad", "The guest does not answer", v.guest_answers.detail, "Check its network and its service.", "console");
}

function protection(v) {
  const backups = [v.backup, ...(v.more_backups || [])].filter(Boolean), has = (...states) => backups.some((c) => states.includes(c.state));
  const failover = hasAnswers(v) && v.failover_works, short = !has("protected") || v.backups_ready < v.backups_wanted;
  if (v.primary?.state !== "running") return null;
  if (!v.ft) return finding("plain", "It runs without a backup", "", "Enable FT if it has to survive the loss of its host.");
  if (short && has("starting", "cloning", "syncing")) return finding("wait", "It is getting a new backup", "", "Leave its hosts alone until that is done.");
  if (short) return finding("bad", "It lacks a backup", v.detail, "Bring back or restore a host, or make room on one.", "events");
  if (failover?.verdict === "no") return finding("bad", "A failover would not work", failover.detail, "Repair that before you rely on the backup.", "health");
  if (!v.protected && !service(v) && !parts(v).length && !doubts(v).length) return finding("bad", "It is " + v.status, v.detail, "See what has happened.", "events");
}

const accept = (v) => confirm({ title: `Accept what is unknown about ${v.name}?`, yes: "Accept",
  text: ["Do this only if you know the cause, and that clients are not affected. It is then no longer reported."], act: () => ask("POST", vmPath(v.name, "/accept")) });

// doubts are the answers that are unknown, unless that only follows from the other one or somebody has accepted it.
const doubts = (v) => (!hasAnswers(v) ? [] : [[v.guest_answers, "the guest answers"], [v.failover_works, "a failover would work"]])
  .filter(([a]) => a?.doubt && a.doubt !== "guest" && !a.accepted).map(([a, question]) => {
    const lasting = !["starting", "pending"].includes(a.doubt);
    return { ...finding("wait", "It is unknown whether " + question, a.detail, lasting ? "Remove the cause, or accept it." : "Wait a moment."), lasting };
  });

const parts = (v) => (v.health || []).filter(failed).map((c) => finding(c.state === "down" ? "bad" : "wait", `The ${title(c)} is ${c.state}`, c.detail, c.machine ? `Check ${c.machine}.` : "Check it.", "health"));

const data = ({ archive: a, verification, schedule, guest_frozen: frozen }) => [
  frozen && finding("bad", "Its file systems may be frozen", "", "Thaw them in the guest, or reset it.", "console"),
  verification?.completed?.unresolved_sectors > 0 && finding("bad", "Its disks have damaged sectors", "", "Choose the copy that is right, or restore a snapshot.", "disks"),
  schedule?.trouble && finding("wait", "Its last scheduled snapshot failed", schedule.trouble, "Remove the cause, and take one.", "snapshots"),
  a?.behind && finding("wait", "Its archive is behind", a.trouble, "Check the storage and the line to it.", "archive"),
  a?.verify_error && finding("bad", "A restore from its archive failed", a.verify_error, "Rehearse it again after the next base.", "archive"),
  ...(a?.risks || []).map((r) => finding("wait", "Its archive needs attention", r.text, "", "archive")),
  a && !a.key_confirmed && finding("wait", "Only the cluster has its archive's key", "", "Keep the key elsewhere, and confirm it.", "archive")];

const signs = { bad: "▲", wait: "◐", plain: "◌", good: "●" }, rank = (f) => Object.keys(signs).indexOf(f.kind);

// verdict lists the findings, the worst first. open opens a tab.
export function verdict(v, open) {
  const only = notRunning(v), found = [...(only ? [only] : [...parts(v), service(v), protection(v), ...doubts(v)]), ...data(v)].filter(Boolean).sort((a, b) => rank(a) - rank(b));
  if (!found.length) found.push(finding("good", "All is well", `it runs on ${v.primary.node}, and its backup is ready to take over`));
  return h("section", { class: "card verdict " + found[0].kind, id: "verdict" }, found.map((f, i) => h("p", { class: f.kind },
    h("strong", {}, h("span", { "aria-hidden": "true" }, signs[f.kind] + " "), f.what), f.why && ": " + f.why, ". ", f.remedy, " ",
    f.lasting && button("accept-" + i, "Accept …", "operate", () => accept(v)),
    f.tab && h("button", { type: "button", class: "quiet", id: "remedy-" + i, onclick: () => open(f.tab) }, `Show the ${f.tab} ›`))),
    v.detail && !found.some((f) => f.why?.includes(v.detail)) && h("p", { class: "muted" }, v.detail));
}
