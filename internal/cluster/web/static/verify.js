// SPDX-License-Identifier: Apache-2.0
// The verification of a VM's replicated disks: its outcome, its progress and its schedule.

import { h, bytes, when } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { confirm } from "./dialog.js";
import { run, button } from "./actions.js";

const day = 86400, mib = 2 ** 20;

function outcome(v, last) {
  if (!last) return h("p", { class: "muted" }, "The disks have never been verified.");
  const repaired = Object.entries(last.repaired_sectors || {}), unresolved = last.unresolved_sectors;
  const result = repaired.length || unresolved ? "." : last.copies > 1 ? ": the copies are equal." : ": the only copy matches its checksums.";
  return [h("p", {}, `${bytes(last.total)} were verified at ${when(new Date(last.ended))}${result}`),
    repaired.map(([host, sectors]) => h("p", { class: "note wait" }, `Damaged sectors on ${host}: ${sectors}, all repaired. Check that host's drives.`)),
    unresolved > 0 && h("p", { class: "note bad" }, `${unresolved} sectors are damaged or differ, and no copy is known to be right there. Choose one with `,
      h("code", {}, `tandem disk verify ${v.name} --use HOST`), ", or restore a snapshot.")];
}

function progress(newest) {
  if (!newest?.running) return newest?.error && h("p", { class: "note wait" }, "The last verification was aborted: " + newest.error);
  const part = newest.total ? newest.done / newest.total : 0;
  return h("div", { class: "moving" }, h("span", { class: "small" }, `verifying: ${Math.floor(part * 100)} % of ${bytes(newest.total)}`), h("progress", { value: part, max: 1, "aria-label": "verified" }));
}

function schedule({ every_seconds: every, rate, next }) {
  const days = +(every / day).toFixed(2);
  return h("p", { class: "muted small" }, !every ? "There is no schedule."
    : [`The disks are verified every ${days === 1 ? "day" : days + " days"}, at up to ${bytes(rate)}/s.`, next && ` The next verification is due at ${when(new Date(next))}.`]);
}

function plan(v) {
  const now = v.verification;
  confirm({ title: `Verification schedule for ${v.name}`, yes: "Save",
    text: ["Each host reads its whole copy while the VM runs, and damaged data is repaired from the other copy. Clear the interval to turn the schedule off."],
    fields: [h("label", {}, "Interval in days", h("input", { type: "number", name: "every", id: "ask-every", min: 0, step: "any", value: now.every_seconds / day || undefined })),
      h("label", {}, "MiB per second on each host", h("input", { type: "number", name: "rate", id: "ask-rate", min: 0.001, step: "any", required: true, value: now.rate / mib }))],
    act: (q) => ask("PUT", vmPath(v.name, "/verify-schedule"), { every_seconds: Math.round(q.every * day), rate: Math.round(q.rate * mib) }) });
}

// verification is the content of the card, for a VM that has replicated disks.
export function verification(v) {
  const { newest, completed } = v.verification, path = vmPath(v.name, "/verify");
  const act = newest?.running ? button("do-verify", "Stop verifying", "operate", () => run(`the verification of ${v.name} was stopped`, "DELETE", path))
    : button("do-verify", "Verify now", "operate", () => run(`the disks of ${v.name} are being verified`, "POST", path, {}),
      v.primary?.state === "running" ? {} : { disabled: true, title: "the VM is not running" });
  return [h("div", { class: "bar" }, h("h2", {}, "Disk verification"), h("span", { class: "actions" }, act, button("verify-schedule", "Schedule …", "admin", () => plan(v)))),
    progress(newest), outcome(v, completed), schedule(v.verification)];
}
