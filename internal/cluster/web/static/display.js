// SPDX-License-Identifier: Apache-2.0
// A VM's screen, keyboard and mouse in the page. docs/internals/formats.md specifies the stream. When another
// copy becomes the VM, the page connects to that copy.

import { h } from "./dom.js";
import { vmPath, socketTo } from "./api.js";
import { state } from "./store.js";
import { scanCodes, modifiers } from "./scancodes.js";

const again = 300; // ms between two tries
const silence = 3000; // ms without a beat until the primary's host counts as lost
const ask = 1, key = 2, pointer = 3; // kinds of message
const maxWaiting = 256; // keys that are kept while there is no connection
const notch = 100; // pixels of scrolling that make one notch of the wheel

// draw applies one update to a canvas.
async function draw(canvas, frame) {
  const b = new Uint8Array(await new Response(new Blob([frame]).stream().pipeThrough(new DecompressionStream("deflate"))).arrayBuffer());
  let at = 0;
  const next = () => (b[at++] << 8) | b[at++];
  const width = next(), height = next();
  if (canvas.width !== width || canvas.height !== height) Object.assign(canvas, { width, height });
  for (let rectangles = next(); rectangles > 0; rectangles--) {
    const x = next(), y = next(), image = new ImageData(next(), next()), out = image.data;
    for (let i = 0; i < out.length; i += 4, at += 4) {
      out[i] = b[at + 2];
      out[i + 1] = b[at + 1];
      out[i + 2] = b[at];
      out[i + 3] = 255;
    }
    canvas.getContext("2d").putImageData(image, x, y);
  }
}

// frames returns a function that takes the stream's bytes in pieces, and calls each for every update.
function frames(each) {
  let pieces = [], have = 0, need = 4, header = true;
  return (piece) => {
    pieces.push(piece);
    for (have += piece.length; have >= need; ) {
      const whole = new Uint8Array(need);
      for (let at = 0; at < need; ) {
        const part = pieces[0].subarray(0, need - at);
        whole.set(part, at);
        at += part.length;
        pieces[0] = pieces[0].subarray(part.length);
        if (!pieces[0].length) pieces.shift();
      }
      have -= need;
      if (!header) each(whole);
      const length = header ? new DataView(whole.buffer).getUint32(0) : 0;
      [header, need] = [length === 0, length || 4];
    }
  };
}

export function openDisplay(name, closed) {
  const canvas = h("canvas", { id: "display", width: 720, height: 400, tabindex: 0, role: "application", "aria-label": `Screen of ${name}: keystrokes go to the guest. Press Shift+Escape to leave.` });
  const box = h("div", { class: "monitor" }, canvas), word = h("span", { class: "muted" });
  const tool = (id, label, act) => h("button", { type: "button", id: "display-" + id, onclick: () => (act(), canvas.focus({ preventScroll: true })) }, label);
  const close = h("button", { type: "button", id: "display-close", onclick: () => stop() }, "Close");
  const element = h("div", { class: "console display" }, box,
    h("p", { class: "bar" }, word, h("span", { class: "muted hint" }, "Shift+Esc releases the keyboard"),
      tool("cad", "Ctrl-Alt-Del", () => chord("ControlLeft", "AltLeft", "Delete")),
      h("select", { id: "display-vt", "aria-label": "Switch to a virtual terminal", onchange: (e) => (chord("ControlLeft", "AltLeft", e.target.value), (e.target.value = ""), canvas.focus({ preventScroll: true })) },
        h("option", { value: "" }, "Ctrl-Alt-F…"), Array.from({ length: 12 }, (_, i) => h("option", { value: "F" + (i + 1) }, "Ctrl-Alt-F" + (i + 1)))),
      tool("full", "Full screen", () => box.requestFullscreen().then(() => navigator.keyboard?.lock()).catch(() => {})), close));
  const down = new Set(), waiting = [];
  let socket = null, over = false, watchdog = 0, scrolled = 0;

  function say(what) {
    word.textContent = what;
    element.dataset.state = what;
  }

  function send(...bytes) {
    const message = new Uint8Array(8);
    message.set(bytes);
    if (socket?.readyState === WebSocket.OPEN) socket.send(message);
    else if (bytes[0] === key && waiting.length < maxWaiting) waiting.push(message);
  }

  function join() {
    if (over) return;
    const v = state.vms.get(name);
    if (v?.primary?.state !== "running") {
      say("the VM is not running");
      if (!v?.power) waiting.length = 0; // these keys were not meant for its next start
      return setTimeout(join, again);
    }
    const s = (socket = socketTo(vmPath(name, "/screen")));
    // The next update is asked for when this one is on display, so a hidden page costs the VM nothing.
    const take = frames((frame) => draw(canvas, frame).then(() => requestAnimationFrame(() => s === socket && send(ask)), lost));
    const watch = () => (clearTimeout(watchdog), (watchdog = setTimeout(lost, silence)));
    function lost() {
      if (over || s !== socket) return;
      socket = s.onmessage = null;
      s.close();
      say("the primary is gone or unreachable; reconnecting …");
      setTimeout(join, again);
    }
    s.onopen = () => {
      say("connected");
      watch();
      send(ask);
      for (const code of modifiers) if (down.has(code)) press(code, true);
      for (const message of waiting.splice(0)) s.send(message);
    };
    s.onmessage = (e) => (watch(), take(new Uint8Array(e.data)));
    s.onclose = lost;
  }

  function stop() {
    over = true;
    clearTimeout(watchdog);
    socket?.close();
    element.remove();
    closed();
  }

  function press(code, isDown) {
    if (!scanCodes[code] || (!isDown && !down.delete(code))) return;
    if (isDown) down.add(code);
    send(key, isDown ? 1 : 0, scanCodes[code] >> 8, scanCodes[code] & 255);
  }

  function chord(...codes) {
    for (const code of codes) press(code, true);
    for (const code of codes.reverse()) press(code, false);
  }

  function point(e, wheel = 0) {
    const r = canvas.getBoundingClientRect(), scale = Math.min(r.width / canvas.width, r.height / canvas.height); // in full screen the picture has margins
    const along = (offset, size) => Math.max(0, Math.min(65535, Math.floor((offset / (size * scale) + 0.5) * 65536)));
    const x = along(e.clientX - r.left - r.width / 2, canvas.width), y = along(e.clientY - r.top - r.height / 2, canvas.height);
    const buttons = (e.buttons & 1) | ((e.buttons & 4) >> 1) | ((e.buttons & 2) << 1); // the browser's order is left, right, middle
    send(pointer, buttons, wheel, 0, x >> 8, x & 255, y >> 8, y & 255);
  }

  const releaseAll = () => [...down].forEach((code) => press(code, false));
  function typed(e) {
    e.preventDefault();
    e.stopPropagation();
    if (e.type === "keydown" && e.key === "Escape" && e.shiftKey) {
      if (document.fullscreenElement) document.exitFullscreen();
      return close.focus(), releaseAll();
    }
    press(e.code, e.type === "keydown");
  }
  const listeners = {
    keydown: typed,
    keyup: typed,
    blur: releaseAll,
    pointerdown: (e) => (canvas.focus({ preventScroll: true }), canvas.setPointerCapture(e.pointerId), point(e)),
    pointerup: point,
    pointercancel: point,
    pointermove: (e) => document.activeElement === canvas && point(e),
    contextmenu: (e) => e.preventDefault(),
    wheel(e) {
      if (document.activeElement !== canvas) return; // the page scrolls
      e.preventDefault();
      scrolled -= e.deltaMode === WheelEvent.DOM_DELTA_PIXEL ? e.deltaY : Math.sign(e.deltaY) * notch;
      const notches = Math.max(-8, Math.min(8, Math.trunc(scrolled / notch)));
      scrolled %= notch;
      if (notches) point(e, notches);
    },
  };
  for (const [type, listener] of Object.entries(listeners)) canvas.addEventListener(type, listener, { passive: false });
  say("connecting …");
  join();
  return { element, stop, focus: () => canvas.focus() };
}
