// SPDX-License-Identifier: Apache-2.0
// Tasks: those that run, above every page, and those of the last days.

import { h, put, when, toast } from "./dom.js";
import { state, ask } from "./store.js";
import { confirm, button } from "./actions.js";
import { statePill } from "./health.js";

const running = () => (state.me && state.info.tasks) || [];
const path = (t) => "/tasks/" + encodeURIComponent(t.id);
const left = (s) => (s < 90 ? s + " s" : s < 5400 ? Math.round(s / 60) + " min" : (s / 3600).toFixed(1) + " h");
const origin = (t) => `by ${t.by || "the cluster"}, on ${t.host}`;

const cancel = (t) => confirm({ title: "Cancel this task?", bad: true, yes: "Cancel the task", no: "Let it continue",
  text: [`The task is to ${t.text}.`, "What it has done so far is undone."], act: () => ask("POST", path(t) + "/cancel") });

// runningRow changes in place, so that its button can be pressed while the progress moves.
function runningRow(task) {
  const doing = h("span", { class: "muted small" }), bar = h("progress", { max: 1, "aria-label": "progress" });
  const stop = button("cancel-" + task.id, "Cancel …", task.role, () => cancel(task));
  const element = h("li", { title: origin(task) }, task.vm ? h("a", { href: "#/vm/" + encodeURIComponent(task.vm) }, task.text) : h("span", {}, task.text), doing, bar, stop);
  function update(t) {
    const part = Math.min(1, (t.done_bytes || 0) / t.total_bytes);
    doing.textContent = (t.doing || "") + (t.total_bytes ? `: ${Math.floor(part * 100)} %` : "") + (t.seconds_left ? `, about ${left(t.seconds_left)} left` : "");
    if (t.total_bytes) bar.value = part;
    else bar.removeAttribute("value");
    stop.hidden = !!(t.committed || t.cancelled_by || t.state !== "running");
  }
  return { task, element, update };
}

// tellFailure keeps a task that somebody has asked for from vanishing without a word.
async function tellFailure(task) {
  const t = state.me && task.by && (await ask("GET", path(task)).catch(() => null));
  if (t?.state === "failed") toast(`Could not ${t.text}: ${t.error}`, true);
}

const rows = new Map();

export function drawRunning(list) {
  for (const [id, row] of rows) {
    if (running().some((t) => t.id === id)) continue;
    rows.delete(id);
    row.element.remove();
    tellFailure(row.task);
  }
  for (const t of running()) {
    if (!rows.has(t.id)) list.append(rows.set(t.id, runningRow(t)).get(t.id).element);
    rows.get(t.id).update(t);
  }
  list.hidden = !rows.size;
}

const pastRow = (t) => h("li", {}, h("span", {}, t.text), statePill(t.state),
  h("span", { class: "muted small" }, [`${when(new Date(t.began))}, ${origin(t)}`, t.error, ...(t.warnings || [])].filter(Boolean).join("; ")));

// tasksCard lists the newest tasks of a VM, or of all. It asks again when a task has begun or ended.
export function tasksCard(vm, most) {
  const list = h("ol", { class: "health" }), element = h("section", { class: "card", id: "past-tasks" }, h("h2", {}, "Recent tasks"), list);
  const say = (text) => h("li", { class: "muted" }, text);
  let seen;
  function draw() {
    const ids = running().map((t) => t.id).join();
    if (seen === ids) return;
    seen = ids;
    ask("GET", "/tasks?" + new URLSearchParams({ vm })).then((all) => (all.length ? all.slice(-most).reverse().map(pastRow) : say("None in the last seven days.")), (e) => say(e.message))
      .then((items) => seen === ids && put(list, items));
  }
  draw();
  return { element, draw };
}
