// SPDX-License-Identifier: Apache-2.0
// What is shown: log in, the cluster, a VM. Addresses are fragments, so that the server
// need know nothing of them.

import { h, put, mount, toast, forgetTrouble, when, zone } from "./dom.js";
import { state, changes, followPaths, stopWatching, enter, login, logout, may, limited } from "./store.js";
import { overview } from "./overview.js";
import { vmPage } from "./vm.js";
import { reportPage } from "./report.js";
import { auditPage } from "./audit.js";
import { confirm, closeDialogs } from "./dialog.js";
import { drawRunning } from "./tasks.js";

const $ = (id) => document.getElementById(id);
let page = null;

function drawTop() {
  const { me, info, link } = state;
  put($("top"), h("a", { href: "#/", class: "brand", id: "home" }, h("img", { src: "icon.svg", alt: "", width: 22, height: 22 }), "tandem"),
    me && h("span", { class: "where" }, info.name ? "node " + info.name : ""),
    h("span", { class: "space" }),
    me && h("span", { class: "where", id: "zone", title: "the time zone of all times on this page" }, zone()),
    me && h("span", { class: "link " + link, role: "status" }, { live: "live", lost: "connection lost", connecting: "connecting" }[link]),
    me && h("span", { class: "who", title: me.expires ? "until " + when(new Date(me.expires)) : "" }, me.by === "socket" ? "local" : `${me.name} (${me.role}${me.vms ? " of " + me.vms.join(", ") : ""})`),
    me && h("a", { href: "#/report", id: "report" }, "Report"),
    may("admin") && !limited() && h("a", { href: "#/audit", id: "audit" }, "Audit"),
    h("a", { href: "manual/", target: "_blank", id: "manual" }, "Manual"),
    h("button", { type: "button", class: "quiet", id: "help", onclick: help, "aria-label": "Keyboard shortcuts" }, "?"),
    me && me.by === "token" && h("button", { type: "button", class: "quiet", id: "logout", onclick: () => logout().catch((e) => toast(e.message, true)) }, "Log out"));
  put($("banner"), me && banner() && h("p", {}, banner()));
}

function banner() {
  const { name, trouble, starting } = state.info;
  if (state.link === "lost") return `The connection to ${name || "the daemon"} is lost, so nothing here is current. This page reconnects by itself, and any other server shows the cluster too.`;
  if (starting) return "";
  if (trouble) return "The cluster cannot be managed at the moment: " + trouble;
  return name === "" ? "This host is not in a cluster yet: run tandem cluster init, or tandem cluster join with a token." : "";
}

function draw() {
  followPaths();
  drawTop();
  drawRunning($("tasks"));
  document.body.classList.toggle("unsure", state.link === "lost");
  page?.draw();
}

function drawLogin() {
  document.title = "tandem: log in";
  const input = h("input", { type: "password", id: "token", name: "token", autocomplete: "current-password", required: true, spellcheck: "false" });
  const trouble = h("p", { class: "note bad", role: "alert", hidden: true });
  const form = h("form", { class: "card login", onsubmit: async (e) => {
    e.preventDefault();
    trouble.hidden = true;
    try {
      await login(input.value.trim());
    } catch (err) {
      trouble.textContent = err.message;
      trouble.hidden = false;
      input.select();
    }
  } }, h("h1", {}, "Log in"), h("input", { type: "text", name: "username", autocomplete: "username", value: "tandem", hidden: true, tabindex: -1 }), h("label", { for: "token" }, "Token"), input, trouble, h("button", { type: "submit", class: "main", id: "login" }, "Log in"),
    h("p", { class: "muted small" }, "To create a token, run this command on any host of the cluster: ", h("code", {}, "tandem cluster token create --role operate"), ". The role ", h("code", {}, "view"), " is read-only, ", h("code", {}, "operate"), " controls VMs and opens their consoles (unless you add ", h("code", {}, "--no-console"), "), and ", h("code", {}, "admin"), " may do everything."));
  mount($("main"), form);
  input.focus();
  draw();
}

function route() {
  closeDialogs();
  forgetTrouble();
  stopWatching();
  page?.close?.();
  page = null;
  if (!state.me) return drawLogin();
  const [, name, tab] = /^#\/vm\/([^/]+)\/?(.*)$/.exec(location.hash) || [];
  const root = $("main"), report = /^#\/report\/?(.*)$/.exec(location.hash);
  try {
    page = location.hash === "#/audit" ? auditPage(root) : report ? reportPage(root, report[1]) : name ? vmPage(root, decodeURIComponent(name), tab) : overview(root);
  } catch {
    location.hash = "#/"; // an address that is none
    return;
  }
  document.title = (page.title ? page.title + " · " : "") + "tandem";
  draw();
  scrollTo(0, 0);
}

function help() {
  const rows = [["/", "filter VMs"], ["j, k", "next VM, previous VM"], ["Enter", "open the selected VM"], ["g", "go to the cluster overview"], ["c", "open the console of a VM"], ["s", "open the screen of a VM"], ["Shift+Esc", "leave a console or a screen"], ["?", "show this help"]];
  confirm({ title: "Keyboard shortcuts", yes: "Close", text: [], fields: [h("dl", { class: "keys" }, rows.map(([k, what]) => h("div", {}, h("dt", {}, h("kbd", {}, k)), h("dd", {}, what)))), h("input", { type: "hidden" })] });
}

function step(by) {
  const links = [...document.querySelectorAll(".vm h3 a")];
  if (links.length) links[(links.indexOf(document.activeElement) + by + links.length) % links.length].focus();
}

function connect(what) {
  $("tab-console")?.click();
  document.querySelector(".card:not([hidden]) #do-" + what)?.click();
}

const keys = { "/": () => $("filter")?.focus(), j: () => step(1), k: () => step(-1), g: () => (location.hash = "#/"), c: () => connect("console"), s: () => connect("screen"), "?": help };

addEventListener("keydown", (e) => {
  if (e.ctrlKey || e.metaKey || e.altKey || e.target.closest("input, textarea, select, dialog") || !state.me) {
    if (e.key === "Escape" && e.target.id === "filter") e.target.blur();
    return;
  }
  if (keys[e.key]) {
    e.preventDefault();
    keys[e.key]();
  }
});
addEventListener("hashchange", () => location.hash !== "#main" && route());
$("skip").addEventListener("click", (e) => {
  e.preventDefault();
  $("main").focus();
});

changes.addEventListener("session", route);
changes.addEventListener("draw", draw);

(async function begin() {
  try {
    await enter();
  } catch (e) {
    put($("main"), h("p", { class: "note bad" }, e.message));
    setTimeout(begin, 3000);
  }
})();
