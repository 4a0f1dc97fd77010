// SPDX-License-Identifier: Apache-2.0
// The record of outages: a bar of days for each VM, and a month's report that can be printed.

import { h, put, mount, shown, dated, zone } from "./dom.js";
import { watch } from "./store.js";

const expected = (s) => s.served + s.down + s.unobserved;

// share rounds down, so that 100 % means all of the time.
const share = (part, s) => (expected(s) ? Math.floor(1e5 * (part / expected(s)) + 1e-6) / 1e3 + " %" : "–");

function length(seconds) {
  if (seconds > 0 && seconds < 1) return Math.round(seconds * 1000) + " ms";
  const s = Math.round(seconds), parts = [[Math.floor(s / 3600), "h"], [Math.floor(s / 60) % 60, "min"], [s % 60, "s"]];
  return parts.filter(([n]) => n).map((p) => p.join(" ")).join(" ") || "0 s";
}

const stamp = (time) => dated(new Date(time));

function describeDay({ date, seconds: s }) {
  if (!expected(s)) return [s.off ? "off" : "none", `${date}: ${s.off ? "off" : "no record"}`];
  const kind = s.down >= 300 ? "bad" : s.down ? "brief" : s.unobserved >= 60 ? "unobserved" : "good";
  const lost = [[s.down, "down"], [s.unobserved, "unobserved"]].filter(([n]) => n).map(([n, word]) => `, ${word} for ${length(n)}`);
  return [kind, `${date}: served ${share(s.served, s)}${lost.join("")}`];
}

function bar(a) {
  const days = a.days.map(describeDay), troubled = days.filter(([kind]) => kind === "bad" || kind === "brief").length;
  return h("div", { class: "days", role: "img", "aria-label": `${a.vm} was down on ${troubled} of ${days.length} days` }, days.map(([kind, title]) => h("span", { class: kind, title })));
}

const shownDays = 30, refresh = 60e3;

// lastDays returns a function that draws a VM's bar for the overview.
export function lastDays() {
  const report = watch(() => "/report?days=" + shownDays, { stale: (kind) => kind === "added", every: () => refresh });
  return (name) => {
    const a = report.value?.vms.find((x) => x.vm === name);
    return a && h("div", { class: "past" }, bar(a),
      h("p", { class: "muted small" }, h("span", {}, `${shownDays} days`), expected(a.seconds) > 0 && h("a", { href: "#/report" }, `served ${share(a.seconds.served, a.seconds)}`)));
  };
}

// table labels each cell, because a narrow screen shows the cells of a row below each other.
export const table = (headings, rows) => h("div", { class: "scroll" },
  h("table", {}, h("thead", {}, h("tr", {}, headings.map((x) => h("th", { scope: "col" }, x)))), h("tbody", {}, rows.map((row) => h("tr", {}, row.map((x, at) => h("td", { "data-label": headings[at] }, x)))))));

const sentence = (text) => text[0].toUpperCase() + text.slice(1);

function section(a, from) {
  const recorded = expected(a.seconds) + a.seconds.off > 0;
  return h("section", { class: "card", "data-report": a.vm, "data-key": a.vm }, h("h2", {}, a.vm), bar(a),
    (!recorded || Date.parse(a.from) > Date.parse(from)) && h("p", { class: "muted small" }, recorded ? `Its record begins at ${stamp(a.from)}.` : "It has no record in this month."),
    a.outages.length ? [h("h3", {}, "Outages"), table(["From", "To", "Length", "Cause"], a.outages.map((o) => [stamp(o.from), stamp(o.to), length(o.seconds), sentence(o.text)]))] : recorded && h("p", {}, "It had no outage."),
    a.pauses.length > 0 && [h("h3", {}, "Pauses through which it kept its connections"),
      table(["Time", "Length", "What happened"], a.pauses.map((p) => [stamp(p.time), p.milliseconds ? p.milliseconds + " ms" : "–", sentence(p.text)]))],
    a.unlisted_pauses && h("p", { class: "muted small" }, `${a.unlisted_pauses} shorter pauses are not listed.`));
}

function summary(r) {
  const row = ({ vm, seconds: s, times_down: outages = 0, failures_spared: spared = 0 }) =>
    [vm, share(s.served, s), share(s.protected, s), length(s.down), length(s.unobserved), length(s.off), outages, spared];
  return h("section", { class: "card", id: "report-summary" },
    h("p", { class: "muted" }, `From ${stamp(r.from)} to ${stamp(r.to)} (${zone()}). Days and months are those of the server, at UTC${/[+-]\d\d:\d\d$/.exec(r.to) || ""}. The shares are of the time in which a VM should have run.`),
    r.vms.length ? table(["VM", "Served", "Protected", "Down", "Unobserved", "Off", "Outages", "Failures spared"], r.vms.map(row)) : h("p", {}, "There are no VMs."));
}

// reportPage shows a month such as 2027-01, or the current one.
export function reportPage(root, month) {
  const body = h("div", { class: "report" });
  const input = h("input", { type: "month", id: "month", value: month, placeholder: "2027-01", "aria-label": "Month", onchange: () => (location.hash = "#/report/" + input.value) });
  mount(root, h("div", { class: "bar" }, h("h1", {}, "Availability"), input, h("button", { type: "button", id: "print", onclick: () => print() }, "Print")), body);
  const report = watch(() => "/report?month=" + encodeURIComponent(month), { every: () => refresh });
  function draw() {
    if (!month && report.value) input.defaultValue = report.value.from.slice(0, 7);
    put(body, shown(report, (r) => [summary(r), r.vms.map((a) => section(a, r.from))]));
  }
  return { title: "Availability", draw };
}
