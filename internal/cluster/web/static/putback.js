// SPDX-License-Identifier: Apache-2.0
// Puts a path back into a running guest: a dry run shows what differs, and the user confirms that.

import { h, put, bytes, when } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";

const maxLines = 200;

const paths = (n) => (n === 1 ? "1 path" : `${n} paths`);
const lines = (list, total = list.length) => total > 0 &&
  h("pre", { class: "paths", tabindex: 0 }, list.slice(0, maxLines).join("\n"), total > maxLines && `\nand ${total - maxLines} more`);

export function putBackPanel(vm) {
  const element = h("div", { id: "put-back", role: "status" });
  let busy = false;

  async function request(doing, q) {
    put(element, h("p", { class: "note wait" }, doing));
    return ask("POST", vmPath(vm, "/archive/put-back"), q);
  }

  function tell(q, r, success) {
    put(element, h("p", { class: r.error ? "note bad" : "note" }, r.error || success, " ",
      r.undo && button("put-back-undo", `Undo: back to ${when(new Date(r.undo))} …`, "operate", () => start({ path: r.path || q.path, time: r.undo, remove_added: true }))), lines(r.warnings || []));
  }

  async function run(q) {
    const then = when(new Date(q.time)), plan = await request(`Comparing ${q.path} with the running guest.`, { ...q, dry_run: true });
    if (plan.restore + plan.added === 0) return tell(q, plan, `${q.path} is as it was at ${then}.`);
    put(element);
    const answer = await confirm({ title: `Put ${q.path} back as it was at ${then}?`, bad: true, yes: "Put back",
      text: [`This writes ${paths(plan.restore)} with ${bytes(plan.bytes)} into the running guest. The archive keeps the present files, so you can undo it.`],
      fields: [lines(plan.paths.map((p) => `${p.path}  (${p.why.join(", ")})`), plan.restore + plan.added), lines(plan.warnings || []),
        h("label", { class: "check" }, h("input", { type: "checkbox", name: "remove", id: "ask-remove", checked: q.remove_added }), `also remove what was added since: ${paths(plan.added)}`),
        plan.warnings && h("label", { class: "check" }, h("input", { type: "checkbox", name: "force", id: "ask-force" }), "also replace files that are open for writing, and lose what is written to them afterwards")].filter(Boolean) });
    if (!answer) return;
    const r = await request(`Putting ${q.path} back. The task continues if you leave this page.`, { ...q, remove_added: !!answer.remove, force: !!answer.force || undefined });
    tell(q, r, `Put back ${paths(r.restore)} as of ${then}, and checked the result.` + (r.added > 0 ? ` ${answer.remove ? "Removed" : "Kept"} what was added since: ${paths(r.added)}.` : ""));
  }

  async function start(q) {
    if (busy) return;
    busy = true;
    await run(q).catch((e) => tell(q, { error: e.message }));
    busy = false;
  }
  return { element, start };
}
