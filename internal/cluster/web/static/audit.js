// SPDX-License-Identifier: Apache-2.0
// The audit trail: who has done what.

import { h, put, mount, when, shown } from "./dom.js";
import { watch, redraw } from "./store.js";
import { table } from "./report.js";

const pageSize = 200, maxLimit = 10000;
const kinds = [["", "All kinds"], ["change", "Changes"], ["look", "Looks into guests"], ["login", "Logins"], ["refusal", "Refusals"]];
const result = (status) => (!status ? "no answer" : status < 400 ? "ok" : h("strong", {}, `${status < 500 ? "refused" : "failed"} (${status})`));
const row = (e) => [when(new Date(e.time)), e.by, e.from, e.host, result(e.status), (e.command || e.request) + (e.omitted ? ` (after ${e.omitted} more that were only counted)` : "")];

export function auditPage(root) {
  const body = h("section", { class: "card", id: "audit-entries" });
  const field = (name, label) => h("input", { type: "search", name, id: "audit-" + name, placeholder: label, "aria-label": label });
  const form = h("form", { class: "bar", onsubmit: (e) => { e.preventDefault(); load(pageSize); } }, h("h1", {}, "Audit trail"), field("vm", "VM"), field("by", "User or token"),
    h("select", { name: "kind", id: "audit-kind", "aria-label": "Kind" }, kinds.map(([value, text]) => h("option", { value }, text))),
    h("button", { type: "submit", id: "audit-search" }, "Search"));
  let query, limit;
  function load(most) {
    [query, limit] = [new URLSearchParams([...new FormData(form), ["limit", most]]), most];
    entries.refresh();
    redraw();
  }
  const entries = watch(() => query && "/audit?" + query);
  const content = (list) => [
    list.length ? table(["Time", "Who", "From", "Host", "Result", "Command"], list.toReversed().map(row)) : h("p", {}, "No entry matches."),
    list.length === limit && limit < maxLimit && h("button", { type: "button", id: "audit-more", onclick: () => load(Math.min(2 * limit, maxLimit)) }, "Show older entries")];

  mount(root, form, h("div", { class: "report" }, body));
  load(pageSize);
  return { title: "Audit trail", draw: () => (entries.value || entries.error || !body.firstChild) && put(body, shown(entries, content)) }; // the old entries stay while others load
}
