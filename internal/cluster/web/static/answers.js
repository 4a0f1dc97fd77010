// SPDX-License-Identifier: Apache-2.0
// The two answers about a VM: does its guest answer, and would a failover work now? Each has evidence of some age.

import { h, ago, now, when } from "./dom.js";
import { statePill } from "./health.js";

const questions = { guest_answers: "Guest answers", failover_works: "Failover works" };
const tests = { frames: "test frames", disk: "flushed write", arbiter: "write to etcd", link: "link to the primary", address: "ARP or NDP", ping: "ping", port: "service port", check: "check",
  unique: "no duplicate address", neighbour: "ARP to a neighbour", "full-size": "full-sized ARP", "guest-mac": "ARP as the guest", witness: "the witness's probes", broadcasts: "neighbours' broadcasts" };

const age = (time) => time && h("span", { class: "age" }, ago(now() - Date.parse(time)));

// hasAnswers is false for a VM that is off on purpose.
export const hasAnswers = (v) => !!v.guest_answers && !v.stopped;

function verdict(v, question) {
  const word = v[question].verdict, wanted = v.ft || question === "guest_answers";
  return [statePill(wanted ? word : "unknown", word), word === "yes" && [" ", age(v[question].checked)]];
}

// answers is the short form, for a VM's card.
export const answers = (v) => hasAnswers(v) && h("dl", { class: "answers" }, Object.entries(questions).map(([question, label]) =>
  h("div", { title: v[question].detail }, h("dt", {}, label), h("dd", {}, verdict(v, question)))));

function observation(o) {
  const card = (o.card ? `, card ${o.card + 1}` : "") + (o.vlan ? `, VLAN ${o.vlan}` : "");
  return h("li", {}, h("span", {}, tests[o.test] || o.test, o.check && " " + o.check, h("small", {}, ` from ${o.host}${card}`)), statePill(o.result, o.result === "ignored" ? "unanswered" : o.result),
    h("span", { class: "muted small" }, o.passed && [o.result !== "passed" && "last passed ", age(o.passed)],
      o.passed && o.detail && ": ", o.detail));
}

function served(v, host) {
  const until = v.failover_works.served?.[host];
  return h("p", { class: "muted small" }, until ? `It served from ${host} until ${when(new Date(until))}.` : `It has never been seen to serve from ${host}.`);
}

// evidence is the long form, for a VM's page.
export const evidence = (v) => hasAnswers(v) && Object.entries(questions).map(([question, label]) =>
  h("section", { class: "card answer", id: question }, h("header", {}, h("h2", {}, label), h("span", {}, verdict(v, question))),
    h("p", { class: "muted" }, v[question].detail, v[question].accepted && " (accepted)"),
    question === "failover_works" && v.survives && h("p", { class: "muted small" }, `Survives: ${v.survives}.`),
    question === "failover_works" && [v.backup, ...(v.more_backups || [])].filter(Boolean).map((b) => served(v, b.node)),
    h("ol", { class: "evidence" }, (v[question].evidence || []).map(observation))));
