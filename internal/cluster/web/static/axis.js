// SPDX-License-Identifier: Apache-2.0
// The time axis of an archive: its stretches, the guest's activity and the VM's events.

import { h, svg, put, bytes, when, now } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { mark } from "./history.js";

const W = 960, laneHeight = 44, shortest = 60000;
const lanes = [["disk writes", "guest_disk_written_bytes_per_second"], ["network", "guest_network_received_bytes_per_second", "guest_network_sent_bytes_per_second"]];
const bottom = 30 + lanes.length * laneHeight;

// ticks draws round times of the browser's zone.
function ticks({ begin, end, x }) {
  const step = [10, 30, 60, 300, 900, 3600, 3 * 3600, 12 * 3600, 86400, 7 * 86400].map((s) => s * 1000).find((s) => (end - begin) / s <= 7) || (end - begin) / 6;
  const zone = new Date(begin).getTimezoneOffset() * 60000, list = [];
  for (let t = Math.ceil((begin - zone) / step) * step + zone; x(t) < W - 60; t += step) {
    list.push(svg("line", { class: "grid", x1: x(t), x2: x(t), y1: 0, y2: bottom + 24 }), svg("text", { x: x(t) + 3, y: bottom + 24 }, when(new Date(t))));
  }
  return list;
}

// activity draws a bar for the mean of each period that the daemon has kept.
function activity({ begin, end, span }, past, [title, ...figures], lane) {
  const step = past.step_seconds * 1000, floor = 30 + (lane + 1) * laneHeight;
  const bars = past.points.map((p) => ({ t: Date.parse(p.time), rate: figures.reduce((sum, f) => sum + (p.mean[f] || 0), 0) })).filter((b) => b.t + step > begin && b.t < end);
  const most = Math.max(0, ...bars.map((b) => b.rate)), height = (b) => (b.rate / most) * (laneHeight - 16);
  return [bars.map((b) => b.rate > 0 && svg("rect", { class: "activity", ...span(b.t, b.t + step), y: floor - height(b), height: height(b) }, svg("title", {}, `${bytes(b.rate)}/s from ${when(new Date(b.t))}`))),
    svg("text", { x: 4, y: floor - laneHeight + 12 }, bars.length ? `${title}, up to ${bytes(most)}/s` : `${title}: not recorded`)];
}

// timeAxis returns the axis of a VM. A click picks the nearest second that the archive has, and the buttons zoom around that.
export function timeAxis(name, pick) {
  const strip = h("div", { class: "scroll" }), nothing = { points: [] };
  const zoomer = (id, text, factor) => h("button", { id, type: "button", onclick: () => zoom(factor) }, text);
  const element = h("div", {}, strip, h("p", { class: "actions" }, zoomer("zoom-in", "Zoom in", 1 / 4), zoomer("zoom-out", "Zoom out", 4), zoomer("zoom-all", "Show all", Infinity)));
  let shown = { stretches: [] }, zoomed = null, past = nothing, loaded = "";

  const whole = () => ({ begin: shown.stretches[0].from, end: Math.max(now(), shown.stretches[0].from + shortest) });

  function zoom(factor) {
    const all = whole(), { begin, end } = zoomed || all, length = Math.max((end - begin) * factor, shortest);
    const first = Math.max(all.begin, Math.min(+(shown.chosen || end) - length / 2, all.end - length));
    zoomed = length < all.end - all.begin ? { begin: first, end: first + length } : null;
    draw(shown);
  }

  // load asks for the activity once a minute, and when the axis begins elsewhere.
  async function load(begin) {
    const key = begin + " " + Math.floor(now() / 60000);
    if (loaded === key) return;
    loaded = key;
    const answer = await ask("GET", vmPath(name, "/history?points=1500&since=" + new Date(begin - shortest).toISOString())).catch(() => nothing);
    if (loaded === key) (past = answer), draw(shown);
  }

  // draw takes the stretches, the VM's incidents, the chosen moment, and whether they are of another VM with this name.
  function draw(what) {
    const { stretches, incidents, chosen, foreign } = (shown = what);
    if ((element.hidden = !stretches.length)) return;
    const { begin, end } = zoomed || whole(), x = (t) => ((Math.min(Math.max(t, begin), end) - begin) / (end - begin)) * (W - 8) + 4;
    const view = { begin, end, x, span: (from, until) => ({ x: x(from), width: Math.max(2, x(until) - x(from)) }) }, visible = (from, until = from) => until >= begin && from <= end;
    function click(e) {
      const box = e.currentTarget.getBoundingClientRect(), t = Math.round((begin + ((((e.clientX - box.left) / box.width) * W - 4) / (W - 8)) * (end - begin)) / 1000) * 1000;
      pick(new Date(stretches.map((s) => Math.min(Math.max(t, s.from), s.until)).reduce((a, b) => (Math.abs(b - t) < Math.abs(a - t) ? b : a))));
    }
    put(strip, svg("svg", { class: "timeline picks", id: "archive-line", viewBox: `0 0 ${W} ${bottom + 28}`, role: "img", "aria-label": "Timeline of the moments that the archive has", onclick: click },
      ticks(view), svg("rect", { class: "bare", x: 4, y: 6, width: W - 8, height: 20, rx: 2 }),
      stretches.map((s) => visible(s.from, s.until) && svg("rect", { class: "guarded", ...view.span(s.from, s.until), y: 6, height: 20, rx: 2 },
        svg("title", {}, s.from === s.until ? when(new Date(s.from)) : `every second from ${when(new Date(s.from))} to ${when(new Date(s.until))}`))),
      lanes.map((lane, i) => activity(view, foreign ? nothing : past, lane, i)),
      !foreign && incidents.map((i) => visible(Date.parse(i.time)) && mark(i, x(Date.parse(i.time)), bottom)),
      chosen && visible(+chosen) && svg("rect", { class: "chosen", x: x(+chosen) - 1, y: 0, width: 2, height: bottom })));
    load(begin);
  }
  return { element, draw };
}
