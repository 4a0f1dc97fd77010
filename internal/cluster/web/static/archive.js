// SPDX-License-Identifier: Apache-2.0
// A VM's archive: the moments that it has, and what can be made of one.

import { h, put, bytes, seconds, when, day, clock, toast, shown, now } from "./dom.js";
import { ask, download, vmPath } from "./api.js";
import { state, watch } from "./store.js";
import { confirm } from "./dialog.js";
import { button } from "./actions.js";
import { timeAxis } from "./axis.js";
import { fileBrowser } from "./files.js";

const refresh = 30000;

const localText = (t) => day(t) + "T" + clock(t);

// typedTime reads a time in the browser's zone, and refuses one that a change of the clocks skips or repeats.
function typedTime(text) {
  const t = new Date(text), same = (other) => localText(other).startsWith(text);
  if (!same(t)) throw new Error("That time does not exist in your time zone. Choose another one.");
  if ([30, 60, 120].some((minutes) => same(new Date(+t + minutes * 60000)))) throw new Error("That time occurs twice, because the clocks go back. Click on the timeline instead.");
  return t;
}

function status(v) {
  const a = v.archive;
  if (!a) return h("p", { class: "muted" }, "The VM has no archive. With one, it can be rewound to any second, also after the loss of the whole cluster.");
  return [h("p", { class: a.behind ? "note bad" : "muted" }, `The history goes to ${a.name}. `,
    a.saved && `The last ${seconds(Math.max(1, (now() - Date.parse(a.saved)) / 1000))} would be lost with the cluster. `,
    !a.saved && a.traffic && "No moment is known to be restorable. ",
    a.copied > 0 && "A base is being taken. ", a.verified && !a.verify_error && `A restore was rehearsed at ${when(new Date(a.verified))}. `, a.trouble),
  ...(a.risks || []).map((r) => h("p", { class: "note bad" }, "Attention: " + r.text)),
  a.verify_error && h("p", { class: "note bad" }, "The rehearsal of a restore failed: " + a.verify_error),
  !a.key_confirmed && h("p", { class: "note wait" }, `Only the cluster is known to have the archive's key. Keep it elsewhere, and run tandem archive confirm ${a.name}.`)];
}

// cost says what the storage's provider would charge for.
function cost(history, t) {
  return history.objects > 0 && h("p", { class: "muted" }, `It takes ${bytes(history.bytes)} in ${history.objects} objects. `,
    t && `Since ${when(new Date(t.since))} there were ${t.puts} uploads, ${t.gets} downloads and ${t.lists} listings.`);
}

const branchText = (b) => `branch ${b.id}: ` + (b.own ? "this VM" : b.created ? `the VM created at ${when(new Date(b.created))} on ${(b.hosts || []).join(", ")}` : "its writer is not recorded");

const phases = { waiting: "waiting for its turn", reading: "reading the base", replaying: "replaying the log", filling: "filling the disks" };

export function archiveCard(name, past) {
  const bar = h("span", { class: "actions" }), about = h("div"), axis = timeAxis(name, pick), buttons = h("span", { class: "actions" }), progress = h("p", { class: "muted", role: "status" });
  const input = h("input", { type: "datetime-local", step: 1, id: "archive-time", "aria-label": "Moment", oninput: () => (chosen = null) });
  const branch = h("select", { id: "archive-branch", "aria-label": "Branch of the history", hidden: true, onchange: () => ((chosen = null), draw()) });
  const tools = h("div", { class: "actions" }, input, buttons);
  const files = fileBrowser(name), browse = (t) => files.show(t, moment(t));
  const element = h("section", { class: "card", id: "archive" }, h("div", { class: "bar" }, h("h2", {}, "Archive"), bar), about, branch, axis.element, tools, progress, files.element);
  // The fragment is not sent. It makes the path differ when the VM gets another archive.
  const archiveOf = () => state.vms.get(name)?.archive?.name;
  const timeline = watch(() => archiveOf() && vmPath(name, "/archive#" + archiveOf()), { every: (t) => (t?.stretches.length ? refresh : refresh / 6) });
  let chosen = null, offered, over = false;

  function offerBranches(list) {
    const first = (!branch.hidden && list.find((b) => b.id === branch.value)) || list.find((b) => b.own) || list.at(-1);
    branch.replaceChildren(...list.map((b) => h("option", { value: b.id, selected: b === first }, branchText(b))));
    branch.hidden = list.length < 2;
  }

  // moment names a time on the branch that is shown.
  const moment = (t) => ({ time: t.toISOString(), ...(!branch.hidden && { branch: branch.value }) });

  function pick(t) {
    [chosen, input.value] = [t, localText(t)];
    if (!files.element.hidden) browse(t);
    draw();
  }

  // withMoment gives an action the chosen moment.
  const withMoment = (action) => async () => {
    try {
      if (!input.value) throw new Error("Choose a moment first: click on the timeline, or type a time.");
      await action(chosen || typedTime(input.value));
    } catch (e) {
      toast(e.message, true);
    }
  };

  // follow shows a job until it has ended, and then says what came of it.
  async function follow(job, outcome) {
    try {
      for (; phases[job.phase] && !over; job = await ask("GET", vmPath(name, "/archive/jobs/" + job.id))) {
        put(progress, `${job.vm}: ${phases[job.phase]} `, job.total_bytes > 0 && h("progress", { value: job.done_bytes || 0, max: job.total_bytes }));
        await new Promise((done) => setTimeout(done, 500));
      }
      for (const text of job.warnings || []) toast(text, true);
      if (!over) toast(job.error || outcome, !!job.error);
    } catch (e) {
      toast(e.message, true);
    }
    put(progress);
    timeline.refresh();
  }

  const tick = (id, label, checked) => h("label", { class: "check" }, h("input", { type: "checkbox", name: id, id: "ask-" + id, checked }), label);
  const bootField = () => tick("boot", "boot from the disks, instead of continuing with the memory");
  const rewindAlone = async (t, q, more) =>
    void follow(await ask("POST", vmPath(name, "/rewind"), { ...moment(t), start: true, ...more, ...(q.boot && { boot: true }) }), `${q.as || name} is as ${name} was at ${when(t)}`);

  const rewindAs = (t) => confirm({ title: `A second VM, as ${name} was at ${when(t)}`, yes: "Create", text: [`The new VM has no network, and ${name} is not touched.`],
    fields: [h("label", {}, "Name", h("input", { name: "as", id: "ask-as", required: true, value: name + "-before" })), bootField()], act: (q) => rewindAlone(t, q, { as: q.as }) });

  const groupOf = (t, partners) => ({ time: t.toISOString(), start: true, vms: [{ name, branch: moment(t).branch }, ...partners.map((p) => ({ name: p }))] });

  // findPartners returns the VMs that must go back with this one, with their own partners too. Its text says what is known beyond that.
  async function findPartners(t, partners = []) {
    try {
      const plan = await ask("POST", "/rewinds/plan", groupOf(t, partners));
      const more = new Set(plan.vms.flatMap((v) => v.left_behind || []));
      return more.size ? await findPartners(t, [...partners, ...more]) : { partners, text: [...(plan.conflicts || []), ...(plan.warnings || [])] };
    } catch (e) {
      return { partners, text: [`VMs that it has talked to may disagree with it afterwards, because no plan could be made for them: ${e.message}`] };
    }
  }

  async function rewind(t) {
    const { partners, text } = await findPartners(t), others = partners.join(", ");
    await confirm({ title: `Rewind ${name} to ${when(t)}?`, bad: true, yes: "Stop and rewind",
      text: ["The VM is stopped, and continues from that moment. The archive keeps what it has done since, so another rewind can take this one back.",
        ...(others ? [`Since then it has talked to ${others}. If it goes back alone, they may disagree about what has happened.`] : []), ...text],
      fields: [others && tick("partners", `rewind ${others} too, to the same moment`, true), bootField(), tick("discard", "even if the archive lacks the present state, which is then lost")].filter(Boolean),
      act(q) {
        const sure = { yes: true, ...(q.discard && { discard_present: true }) };
        return q.partners ? ask("POST", "/rewinds", { ...groupOf(t, partners), ...sure, boot: !!q.boot }) : rewindAlone(t, q, sure);
      } });
  }

  const record = (t) => confirm({ title: `A recording of ${name} from ${when(t)}`, yes: "Download", text: ["tandem replay FILE --gdb debugs it. It holds the guest's memory, with its keys and passwords."],
    fields: [h("label", {}, "Length in seconds", h("input", { type: "number", name: "length", id: "ask-length", min: 1, required: true, value: 10 }))],
    act: (q) => download(vmPath(name, "/archive/recording?" + new URLSearchParams({ ...moment(t), until: new Date(+t + q.length * 1000).toISOString() })), name + ".log") });

  const verify = () => ask("POST", vmPath(name, "/archive/verify"), {}).then((job) => follow(job, `${name} can be restored from its archive`), (e) => toast(e.message, true));

  async function choose(v) {
    const names = (await ask("GET", "/archives").catch(() => [])).map((a) => a.name);
    await confirm({ title: `The archive of ${name}`, yes: "Save", text: [names.length ? "The history that an archive has stays there." : "The cluster has no archive yet. Add one with tandem archive add."],
      fields: [h("label", {}, "Archive", h("select", { name: "archive", id: "ask-archive" }, ["none", ...names].map((n) => h("option", { value: n, selected: n === v.archive?.name }, n))))],
      act: (q) => ask("PATCH", vmPath(name), { settings: { archive: q.archive } }) });
  }

  function draw() {
    const history = timeline.value || { stretches: [] };
    if (offered !== JSON.stringify(history.branches)) offerBranches(history.branches || []);
    offered = JSON.stringify(history.branches);
    const stretches = history.stretches.filter((s) => branch.hidden || s.branch === branch.value).map((s) => ({ from: Date.parse(s.from), until: Date.parse(s.until) }));
    const v = state.vms.get(name), any = stretches.length > 0;
    if (element.hidden = !v) return;
    put(bar, any && button("archive-verify", "Rehearse a restore", "operate", verify), button("archive-choose", "Choose …", "admin", () => choose(v)));
    put(about, status(v), cost(history, v.archive?.traffic), v.archive && shown(timeline, () => null));
    axis.draw({ stretches, incidents: past.value?.incidents || [], chosen, foreign: !branch.hidden && !history.branches?.some((b) => b.own && b.id === branch.value) });
    tools.hidden = !any;
    put(buttons, any && [button("rewind-as", "Second VM …", "admin", withMoment(rewindAs)), button("archive-file", "Browse files", "admin", withMoment(browse)),
      v.spec.engine !== "kvm" && button("archive-record", "Recording …", "admin", withMoment(record)), button("rewind", "Rewind …", "admin", withMoment(rewind), { class: "hurts" })]);
  }
  return { element, draw, stop: () => (over = true) };
}
