// SPDX-License-Identifier: Apache-2.0
// Tasks: those that run, above every page, and those of the last days.

import { h, put, when, toast, shown } from "./dom.js";
import { ask } from "./api.js";
import { state, watch } from "./store.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";
import { statePill } from "./health.js";

// running leaves out a task that does no work, and only keeps the files of a moment open.
const running = () => (state.info.tasks || []).filter((t) => t.phase !== "open");
const path = (t) => "/tasks/" + encodeURIComponent(t.id);
const left = (s) => (s < 90 ? s + " s" : s < 5400 ? Math.round(s / 60) + " min" : (s / 3600).toFixed(1) + " h");
const origin = (t) => `by ${t.by || "the cluster"}, on ${t.host}`;

const cancel = (t) => confirm({ title: "Cancel this task?", bad: true, yes: "Cancel the task", no: "Let it continue",
  text: [`The task is to ${t.text}.`, "What it has done so far is undone."], act: () => ask("POST", path(t) + "/cancel") });

function runningRow(t) {
  const part = Math.min(1, (t.done_bytes || 0) / t.total_bytes);
  return h("li", { title: origin(t), "data-key": t.id }, t.vm ? h("a", { href: "#/vm/" + encodeURIComponent(t.vm) }, t.text) : h("span", {}, t.text),
    h("span", { class: "muted small" }, t.doing, t.total_bytes > 0 && `: ${Math.floor(part * 100)} %`, t.seconds_left > 0 && `, about ${left(t.seconds_left)} left`),
    h("progress", { max: 1, value: t.total_bytes > 0 && part, "aria-label": "progress" }),
    button("cancel-" + t.id, "Cancel …", t.role, () => cancel(t), { hidden: !!(t.committed || t.cancelled_by || t.state !== "running") }));
}

// tellFailure keeps a task that somebody has asked for from vanishing without a word.
async function tellFailure(task) {
  const t = state.me && task.by && (await ask("GET", path(task)).catch(() => null));
  if (t?.state === "failed") toast(`Could not ${t.text}: ${t.error}`, true);
}

let before = [];

export function drawRunning(list) {
  const now = running();
  before.filter((old) => !now.some((t) => t.id === old.id)).forEach(tellFailure);
  before = now;
  put(list, now.map(runningRow));
  list.hidden = !now.length;
}

const pastRow = (t) => h("li", { "data-key": t.id }, h("span", {}, t.text), statePill(t.state),
  h("span", { class: "muted small" }, [`${when(new Date(t.began))}, ${origin(t)}`, t.error, ...(t.warnings || [])].filter(Boolean).join("; ")));

// tasksCard lists the newest tasks of a VM, or of all. It asks again when a task has begun or ended.
export function tasksCard(vm, most) {
  const list = h("ol", { class: "health" }), element = h("section", { class: "card", id: "past-tasks" }, h("h2", {}, "Recent tasks"), list);
  const tasks = watch(() => "/tasks?" + new URLSearchParams({ vm }), { stale: (kind) => kind === "tasks" });
  const rows = (all) => (all.length ? all.slice(-most).reverse().map(pastRow) : h("li", { class: "muted" }, "None in the last seven days."));
  return { element, draw: () => put(list, shown(tasks, rows, "li")) };
}
