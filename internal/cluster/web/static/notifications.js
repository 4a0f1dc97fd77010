// SPDX-License-Identifier: Apache-2.0
// The targets of the cluster's notifications.

import { h, put, toast, shown } from "./dom.js";
import { ask } from "./api.js";
import { watch, may, limited } from "./store.js";
import { confirm } from "./dialog.js";
import { run, button } from "./actions.js";
import { choice } from "./choice.js";

const refreshEvery = 10000; // ms; the stream does not carry the targets
const pathOf = (name) => "/notifications/" + encodeURIComponent(name);

const field = (label, name, props) => h("label", { class: "wide" }, label, h("input", { type: "text", name, id: "ask-" + name, autocomplete: "off", spellcheck: "false", ...props }));
const formats = [["", "detect it from the URL"], ["json", "tandem's JSON"], ["slack", "Slack"], ["teams", "Microsoft Teams"], ["discord", "Discord"], ["ntfy", "ntfy"]];

const menu = (label, name, options) => h("label", {}, label, h("select", { name, id: "ask-" + name }, options.map(([value, text]) => h("option", { value }, text))));
const reminders = [["", "never"], ["3600", "every hour"], ["14400", "every 4 hours"], ["86400", "every day"], ["604800", "every week"]];
const periods = [["60", "every minute"], ["300", "every 5 minutes"], ["3600", "every hour"]];

function period(seconds) {
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]].find(([size]) => seconds % size === 0);
  return `${seconds / size} ${unit}`;
}

function targetOf(q) {
  if (q.kind === "heartbeat") return { heartbeat: q.heartbeat.trim(), every_seconds: Number(q.every) };
  if (q.kind === "webhook") {
    return { webhook: q.format ? q.webhook.trim().split("#")[0] + "#format=" + q.format : q.webhook.trim(), remind_seconds: Number(q["webhook-remind"]) || undefined };
  }
  return { smtp: q.smtp.trim(), to: q.to.split(",").map((a) => a.trim()).filter(Boolean), from: q.from.trim() || undefined, password: q.password || undefined,
    remind_seconds: Number(q["mail-remind"]) || undefined, monthly_report: Boolean(q.report) || undefined };
}

const add = (taken) => confirm({ title: "Add a notification target", yes: "Add", text: [],
  fields: [field("Name", "name", { required: true, maxlength: 63 }), choice("Send by", "ask-kind", "kind", [
    ["webhook", "webhook", field("URL", "webhook", { type: "url", required: true }),
      menu("Format", "format", formats), menu("Repeat open problems", "webhook-remind", reminders)],
    ["mail", "mail", field("Recipients, separated by commas", "to", { required: true }), field("Mail server", "smtp", { required: true, placeholder: "HOST, smtp://USER@HOST:587 or smtps://USER@HOST" }),
      field("Password, if the server needs a login", "password", { type: "password", autocomplete: "new-password" }), field("Sender", "from", { placeholder: "the first recipient" }),
      menu("Repeat open problems", "mail-remind", reminders), menu("Report the availability", "report", [["", "never"], ["monthly", "every month"]])],
    ["heartbeat", "heartbeat", field("URL from Healthchecks.io, Uptime Kuma or a similar service", "heartbeat", { type: "url", required: true }), menu("Send it", "every", periods)]])],
  act: (q) => {
    const name = q.name.trim();
    if (taken.some((t) => t.name === name)) throw new Error(`There is already a target ${name}: remove it first, or choose another name.`);
    return ask("PUT", pathOf(name), targetOf(q));
  } });

export function notificationsCard() {
  const list = h("ol", { class: "disks targets" });
  const element = h("section", { class: "card", id: "notifications", hidden: limited() },
    h("div", { class: "bar" }, h("h2", {}, "Notifications"), button("add-target", "Add a target …", "admin", async () => (await add(targets.value || [])) && look())), list);
  const allowed = may("admin") && !limited(), targets = watch(() => allowed && "/notifications", { every: () => refreshEvery }), look = targets.refresh;

  async function test(t) {
    toast(`sending a test message to ${t.name} …`);
    await run(`the test message was sent to ${t.name}`, "POST", pathOf(t.name) + "/test");
  }

  async function remove(t) {
    if (await confirm({ title: `Remove the target ${t.name}?`, bad: true, yes: "Remove", text: ["It gets no more notifications, including those that are waiting for it."],
      act: () => ask("DELETE", pathOf(t.name)) })) look();
  }

  const row = (t) => h("li", { "data-key": t.name }, h("strong", {}, t.name),
    h("span", { class: "place" }, t.address,
      t.every_seconds > 0 && h("p", { class: "muted small" }, "heartbeat every " + period(t.every_seconds)),
      t.remind_seconds > 0 && h("p", { class: "muted small" }, "reminder every " + period(t.remind_seconds)),
      t.monthly_report && h("p", { class: "muted small" }, "monthly report"),
      Boolean(t.waiting || t.trouble) && h("p", { class: t.trouble ? "bad-text small" : "muted small" }, [t.waiting && `${t.waiting} waiting`, t.trouble].filter(Boolean).join(": "))),
    h("span", { class: "actions" }, button("test-target-" + t.name, "Test", "admin", () => test(t)), button("remove-target-" + t.name, "Remove …", "admin", () => remove(t), { class: "hurts" })));

  const say = (text) => h("li", { class: "muted" }, text);
  const rows = (all) => (all.length ? all.map(row) : say("There are no targets, so nobody is told when something fails."));
  return { element, draw: () => put(list, allowed ? shown(targets, rows, "li") : say("Seeing and changing the targets needs the role admin.")) };
}
