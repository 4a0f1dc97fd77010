// SPDX-License-Identifier: Apache-2.0
// One VM: its two copies, how it does, what happened to it, its screen and its console.

import { h, put, mount, seconds, rate, bytes, when, shown, now } from "./dom.js";
import { vmPath } from "./api.js";
import { state, watch, stopWatching, redraw, eventOf, newest, may, loadSamples } from "./store.js";
import { look, pill, filling, address } from "./overview.js";
import { closeDialogs } from "./dialog.js";
import { vmActions, sizeButton } from "./actions.js";
import { clone } from "./create.js";
import { figuresOf } from "./figures.js";
import { snapshotsCard } from "./snapshots.js";
import { archiveCard } from "./archive.js";
import { timeline } from "./history.js";
import { disksCard, memoryButton } from "./disks.js";
import { healthList, resync, singlePoints } from "./health.js";
import { evidence } from "./answers.js";
import { verification } from "./verify.js";
import { openConsole } from "./console.js";
import { openDisplay } from "./display.js";
import { hasPCFirmware, hardwareButtons, networksOf, bootOrder } from "./hardware.js";
import { checksButton, checkFacts } from "./checks.js";
import { firewallButton, packetFacts } from "./firewall.js";
import { tabs } from "./tabs.js";
import { tasksCard } from "./tasks.js";
import { verdict, muteButton, unknownNote } from "./verdict.js";

function box(role, c, absent) {
  const node = c && state.nodes.get(c.node);
  return h("div", { class: "copy " + role + (c ? " " + c.state.replace(" ", "-") : " none"), "data-key": role },
    h("span", { class: "role" }, role),
    c ? [h("strong", {}, c.node), h("span", { class: "state" }, c.state), node?.domain && h("small", { class: "muted" }, "domain " + node.domain)]
      : h("span", { class: "muted" }, absent));
}

function channel(v) {
  const x = newest(v.name), on = v.backup && ["protected", "syncing", "cloning"].includes(v.backup.state);
  return h("div", { class: "channel" + (on ? " on" : "") + (look(v)[0] === "good" ? " good" : "") },
    h("span", { class: "wire", "aria-hidden": "true" }),
    on ? h("span", {}, x ? `${following(x)} · log ${rate(x.log_bytes_per_second)}` : "logging channel") : h("span", { class: "muted" }, "no channel"));
}

// following says how closely the backup follows: by the checkpoints of a VM on KVM, or else by its lag.
const following = ({ checkpoints: c, execution_lag_seconds: lag }) =>
  c ? `${Math.round(c.per_second)} checkpoints/s of ${bytes(c.bytes)} · pause ${seconds(c.pause_seconds)}` : `lag ${seconds(lag)}`;

function moving(v) {
  if (!v.move) return null;
  const { role, to, done, over, since } = v.move;
  if (done || (over && now() / 1000 - since > 3600)) return null;
  return h("p", { class: over ? "note bad" : "note" }, over ? `The ${role} was not moved to ${to}: ${over}` : `The ${role} is moving to ${to} …`);
}

// next is a size of a VM, and the one that it has until it starts again.
const next = (v, what, text) => text(v.spec[what]) + (v.running && v.running[what] !== v.spec[what] ? ` from the next start (now ${text(v.running[what])})` : "");

// guestFacts are what the guest agent says, if it answers.
const guestFacts = (g) => !g ? [] : [["Guest's name", g.host_name], ["Guest's system", g.system], ["Guest's kernel", g.kernel], ["Guest's addresses", g.addresses?.join(", ")],
  ...(g.file_systems || []).map((f) => [`Free on ${f.mount_point}`, `${bytes(f.free_bytes)} of ${bytes(f.total_bytes)}`])];

function hardware(v) {
  const s = v.spec, rows = [["CPUs", next(v, "cpus", String)], ["Memory", next(v, "memory", bytes) + (s.memory_target && s.memory_target < s.memory ? `, asked to use ${bytes(s.memory_target)}` : "")], ["Address", v.guest_address], ["Image", s.image], ["Kernel", s.kernel], ["Firmware", s.firmware], ["Boot order", hasPCFirmware(v) && bootOrder(s)], ["Network", s.network || "none"], ...networksOf(s).slice(1).map((n, i) => [`Network ${i + 2}`, n]), ["Service", s.service_port && "TCP port " + s.service_port],
    ["Backups", v.backups_wanted && `${v.backups_ready} of ${v.backups_wanted} ready`], ["Deletion protection", s.deletion_protection ? "on" : "off"], ["On a crash", s.on_crash || "report"], ["Engine", s.engine === "kvm" ? "kvm (experimental)" : s.engine], ["Maximum delay", s.max_delay], ["Detection timeout", s.timeout],
    ...checkFacts(s), ...packetFacts(v), ...guestFacts(v.agent), ["Created", when(new Date(v.made))], ["Labels", s.labels?.join(", ")], ["Groups", s.groups?.join(", ")], ["Spread", s.spread]];
  return h("dl", { class: "facts" }, rows.filter((r) => r[1]).map(([k, x]) => h("div", { "data-key": k }, h("dt", {}, k), h("dd", {}, String(x)))));
}

// opener is a button that opens a VM's console or screen in its place. A screen can be opened before
// the VM starts, so that its firmware's first messages are not missed.
function opener(name, what, openIt) {
  let open = null;
  const element = h("div"), button = h("button", { type: "button", id: "do-" + what, onclick: join }, "Open the " + what);
  function join() {
    open = openIt(name, () => {
      open = null;
      draw();
      button.focus();
    });
    mount(element, open.element);
    open.focus();
  }
  function draw() {
    if (open) return;
    const v = state.vms.get(name), off = !may("operate") ? "needs the role operate" : state.me.no_console ? "this token may not open consoles" : what === "console" && v?.primary?.state !== "running" ? "the VM is not running" : "";
    button.disabled = !!off;
    button.title = off;
    if (!button.isConnected) mount(element, button);
  }
  return { element, draw, stop: () => open?.stop() };
}

const eventRow = (e) => h("li", { "data-key": e.time + e.node + e.kind },
  h("time", { datetime: e.time }, when(new Date(e.time))), h("span", { class: "kind" }, e.kind), h("span", { class: "at" }, e.node), h("span", {}, e.text));

const crumb = () => h("p", { class: "crumb" }, h("a", { href: "#/", id: "up" }, "‹ Cluster"));

// absent is the page of a name for which no VM is known.
function absent(root, name) {
  const head = h("div", { class: "head" });
  let snapshots = null;
  mount(root, head);
  function draw() {
    const gone = state.loaded && !state.info.trouble;
    const why = gone ? "There is no VM with this name. It may have been deleted." : state.loaded ? "This host has no copy of it, and cannot look it up while etcd is unavailable." : "Loading …";
    put(head, crumb(), h("h1", {}, name), h("p", { class: "muted" }, why));
    if (gone && !snapshots) root.append((snapshots = snapshotsCard(name)).element);
    if (!snapshots) return;
    snapshots.draw();
    snapshots.element.hidden = !snapshots.any();
  }
  return { draw };
}

// vmPage begins again when the VM appears, disappears, or is replaced by another one of its name.
export function vmPage(root, name, tab) {
  let view = null, made;
  function draw() {
    const v = state.vms.get(name);
    if (!view || v?.made !== made) {
      if (made) closeDialogs({ spareBusy: true });
      stopWatching();
      view?.close?.();
      [view, made] = [v ? present(root, name, tab) : absent(root, name), v?.made];
    }
    view.draw(v);
  }
  return { title: name, draw, close: () => view?.close?.() };
}

function present(root, name, tab) {
  const history = watch(() => vmPath(name, "/incidents"), { stale: eventOf(name), every: () => 15000 });
  const head = h("div", { class: "head" }), pair = h("section", { class: "duo", "aria-label": "Copies" }), actions = h("div", { class: "actions", role: "toolbar", "aria-label": "Actions" });
  const figures = figuresOf(name), snapshots = snapshotsCard(name), past = h("div"), list = h("ol", { class: "events" }), more = h("details", { ontoggle: redraw }, h("summary", { id: "all-events" }, "All events"), list);
  const health = h("div"), facts = h("div"), disks = disksCard(name), archive = archiveCard(name, history), memory = h("span", { class: "actions" });
  const answers = h("div", { class: "plots" }), verified = h("section", { class: "card", id: "verification", hidden: true });
  const serial = opener(name, "console", openConsole), screen = opener(name, "screen", openDisplay);
  const screenCard = h("section", { class: "card", hidden: true }, h("h2", {}, "Screen"), screen.element);
  const card = (title, ...content) => h("section", { class: "card" }, h("h2", {}, title), content), tasks = tasksCard(name, 50);
  const panels = tabs("#/vm/" + encodeURIComponent(name), {
    Summary: [pair, answers],
    Console: [screenCard, card("Console", serial.element)],
    Health: card("Health", health),
    Charts: figures.element,
    Events: card("Events", past, more),
    Tasks: tasks.element,
    Disks: [card("Disks", disks.element), verified],
    Snapshots: snapshots.element,
    Archive: archive.element,
    Hardware: h("section", { class: "card" }, h("div", { class: "bar" }, h("h2", {}, "Hardware"), memory), facts),
  }, tab);
  const events = watch(() => more.open && vmPath(name, "/events"), { stale: eventOf(name) });
  const frame = h("div", { class: "frame" }, head, actions, panels.elements);
  mount(root, frame);
  loadSamples(name);

  function draw(v) {
    frame.classList.toggle("unsure", state.unknown.has(name));
    put(head, crumb(), h("div", { class: "bar" }, h("h1", {}, v.name), pill(v), address(v), h("span", { class: "muted" }, "epoch " + v.epoch)),
      unknownNote(v) || verdict(v, panels.open), filling(v), moving(v), resync(v), singlePoints(v));
    put(actions, !v.deleted && vmActions(v, clone));
    put(pair, box("primary", v.primary, v.power ? "starting …" : "not running"), channel(v), box("backup", v.backup, v.ft ? "none yet" : "FT is disabled"),
      ...(v.more_backups || []).map((c) => box("backup", c)), v.next && box("next", v.next));
    put(answers, evidence(v));
    put(verified, v.verification && verification(v));
    for (const e of [answers, verified]) e.hidden = !e.children.length;
    put(health, healthList(v));
    put(past, shown(history, (p) => timeline(p, [...state.nodes.keys()].sort())));
    put(list, more.open && shown(events, (all) => all.toReversed().map(eventRow), "li"));
    put(memory, sizeButton(v), memoryButton(v), checksButton(v), firewallButton(v), muteButton(v), hardwareButtons(v));
    put(facts, hardware(v));
    screenCard.hidden = !hasPCFirmware(v);
    for (const part of [figures, tasks, disks, snapshots, archive, screen, serial]) part.draw();
  }
  return { draw, close: () => [disks, archive, screen, serial].forEach((part) => part.stop()) };
}
