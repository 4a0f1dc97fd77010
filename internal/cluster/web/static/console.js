// SPDX-License-Identifier: Apache-2.0
// A VM's console in the page. When another copy becomes the VM it is joined again there.

import { h } from "./dom.js";
import { vmPath, socketTo } from "./api.js";
import { state, changes } from "./store.js";
import { Screen, bytesOf } from "./screen.js";

const again = 700, later = 3000; // ms between two tries, and while the VM does not run
const piece = 4096; // of what is pasted

export function openConsole(name, closed) {
  const page = h("div", { class: "page" });
  const typed = h("textarea", { class: "typed", id: "typed", rows: 1, autocapitalize: "off", autocomplete: "off", autocorrect: "off", spellcheck: "false", "aria-label": `Console of ${name}: keystrokes go to the guest. Press Shift+Escape to leave.` });
  const box = h("div", { class: "terminal", onclick: () => getSelection().isCollapsed && typed.focus({ preventScroll: true }) }, page, typed);
  const word = h("span", { class: "muted" });
  const element = h("div", { class: "console" }, box,
    h("p", { class: "bar" }, word, h("span", { class: "muted hint" }, "Shift+Esc releases the keyboard · Ctrl+Shift+C copies"),
      h("button", { type: "button", id: "console-close", onclick: () => stop() }, "Close")));
  const text = new TextEncoder();
  function send(s) {
    const b = text.encode(s);
    for (let i = 0; i < b.length && socket?.readyState === WebSocket.OPEN; i += piece) socket.send(b.subarray(i, i + piece));
  }
  const screen = new Screen(page, send);
  let socket = null, over = false, before = false;

  function say(what) {
    word.textContent = what;
    element.dataset.state = what;
  }

  function join() {
    if (over) return;
    if (state.link === "lost") return retry();
    say(before ? "reconnecting …" : "connecting …");
    socket = socketTo(vmPath(name, "/console") + (before ? "?recent=no" : ""));
    socket.onopen = () => {
      before = true;
      say("connected");
    };
    socket.onmessage = (e) => screen.write(new Uint8Array(e.data));
    socket.onclose = retry;
  }

  function hangUp() {
    if (socket) socket.onclose = socket.onmessage = socket.onopen = null;
    socket?.close();
    socket = null;
  }

  function retry() {
    hangUp();
    const runs = state.vms.get(name)?.primary?.state === "running";
    say(state.link === "lost" ? "the server does not answer; reconnecting …" : runs ? "the primary is gone or unreachable; reconnecting …" : "the VM is not running");
    setTimeout(join, runs ? again : later);
  }

  // A server that loses its power closes no connection, but the page's stream notices.
  const followLink = () => socket && state.link === "lost" && retry();
  changes.addEventListener("draw", followLink);

  function stop() {
    over = true;
    hangUp();
    changes.removeEventListener("draw", followLink);
    element.remove();
    closed();
  }

  typed.addEventListener("keydown", (e) => {
    if (e.key === "Escape" && e.shiftKey) {
      e.preventDefault();
      return document.getElementById("console-close").focus();
    }
    if (e.key.startsWith("Page") && e.shiftKey) {
      e.preventDefault();
      return box.scrollBy(0, (e.key === "PageUp" ? -0.9 : 0.9) * box.clientHeight);
    }
    const b = bytesOf(e, screen.keys);
    if (b === null) return;
    e.preventDefault();
    e.stopPropagation();
    send(b);
  });
  typed.addEventListener("input", (e) => {
    if (e.isComposing) return;
    send(typed.value.replace(/\r?\n/g, "\r"));
    typed.value = "";
  });
  typed.addEventListener("compositionend", () => {
    send(typed.value);
    typed.value = "";
  });
  join();
  return { element, stop, focus: () => typed.focus({ preventScroll: true }) };
}
