// SPDX-License-Identifier: Apache-2.0
// Numbers as lines, of the last minutes or of weeks. SVG takes its colours from the style
// sheet, so light and dark need nothing here.

import { h, svg, put, clock, day, now } from "./dom.js";

const W = 480, H = 160, left = 74, bottom = 18, top = 20;

const minute = 60, hour = 3600;
const hours = (t) => clock(t).slice(0, 5), date = (t) => day(t).slice(5);

// ranges are what can be looked at: how long, and where the axis has its marks.
export const ranges = [
  { label: "5 min", span: 5 * minute, every: minute, text: (t, ago) => `−${Math.round(ago / minute)} min` },
  { label: "1 h", span: hour, every: 10 * minute, text: hours },
  { label: "24 h", span: 24 * hour, every: 4 * hour, text: hours },
  { label: "7 days", span: 7 * 24 * hour, every: 24 * hour, text: date },
  { label: "31 days", span: 31 * 24 * hour, every: 5 * 24 * hour, text: date },
];

// marks are the times of an axis, on whole hours and days of this place.
function marks({ span, every, text }, end) {
  if (span <= 5 * minute) return [4, 3, 2, 1].map((m) => [end - m * every, text(null, m * every)]).concat([[end, "now"]]);
  const away = new Date(end * 1000).getTimezoneOffset() * minute, out = [];
  for (let t = Math.ceil((end - span - away) / every) * every + away; t < end; t += every) out.push([t, text(new Date(t * 1000))]);
  return out;
}

// nice rounds a bound up to 1, 2 or 5 times a power of ten.
function nice(x) {
  if (!(x > 0)) return 1;
  const p = 10 ** Math.floor(Math.log10(x));
  for (const m of [1, 2, 5, 10]) if (m * p >= x * 0.999) return m * p;
  return 10 * p;
}

// short leaves out decimals that say nothing.
const short = (text) => text.replace(/\.(\d*?)0+ /, (_, d) => (d ? "." + d : "") + " ");

// runs cuts points where time is missing or another copy became the VM.
function runs(points, step) {
  const out = [];
  let last = null;
  for (const p of points) {
    if (!last || p.t - last.t > step * 1.5 + 2.5 || p.epoch !== last.epoch) out.push([]);
    out[out.length - 1].push(p);
    last = p;
  }
  return out;
}

// plot makes a figure of one number, or of several that share an axis: lines are
// {name, of}, where of finds the number in a sample. update draws points {t, epoch, mean,
// most} anew; the area behind a line reaches up to its peaks.
export function plot({ title, about, lines, format, least, most, scale = 1, kind }) {
  const value = h("output", { class: "value" }, "–");
  const note = svg("text", { class: "readout", x: W - 4, y: 12, "text-anchor": "end" });
  const hair = svg("line", { class: "hair", y1: top, y2: H - bottom, visibility: "hidden" });
  const drawing = svg("g"), body = svg("svg", { viewBox: `0 0 ${W} ${H}`, role: "img", preserveAspectRatio: "none" }, drawing, hair, note);
  const figure = h("figure", { class: "plot " + kind }, h("figcaption", {}, h("span", {}, title, about && h("small", {}, " " + about)), value), body);
  let drawn = [], x = () => 0, live = true;
  const known = (v) => v !== undefined && v !== null;
  // say tells all lines at once.
  const say = (of) => lines.map((l) => (l.name ? l.name + " " : "") + (known(of(l)) ? format(of(l)) : "–")).join(" · ");

  body.addEventListener("pointermove", (e) => {
    const box = body.getBoundingClientRect();
    const at = ((e.clientX - box.left) / box.width) * W;
    let best = null;
    for (const p of drawn) if (!best || Math.abs(x(p.t) - at) < Math.abs(x(best.t) - at)) best = p;
    if (!best) return;
    hair.setAttribute("x1", x(best.t));
    hair.setAttribute("x2", x(best.t));
    hair.setAttribute("visibility", "visible");
    const t = new Date(best.t * 1000);
    note.textContent = (live ? clock(t) : `${day(t)} ${hours(t)}`) + "  " + say((l) => l.of(best.mean));
  });
  body.addEventListener("pointerleave", () => {
    hair.setAttribute("visibility", "hidden");
    note.textContent = "";
  });

  function update(points, range, step, now) {
    const end = now / 1000, begin = end - range.span;
    live = range === ranges[0];
    const parts = runs(points.filter((p) => p.t > begin), step);
    drawn = parts.flat();
    const peaks = lines.map((l) => drawn.reduce((m, p) => Math.max(m, l.of(p.most) || 0), 0));
    const bound = most || nice(Math.max(least, Math.max(...peaks) * 1.05) * scale) / scale;
    x = (t) => left + ((t - begin) / range.span) * (W - left - 4);
    const y = (v) => H - bottom - (Math.min(v, bound) / bound) * (H - bottom - top);
    const grid = [0, 0.5, 1].map((f) => [
      svg("line", { class: "grid", x1: left, x2: W - 4, y1: y(f * bound), y2: y(f * bound) }),
      svg("text", { class: "axis", x: left - 6, y: y(f * bound) + 4, "text-anchor": "end" }, f ? short(format(f * bound)) : "0"),
    ]);
    const times = marks(range, end).filter(([t]) => x(t) > left + 12).map(([t, text]) => svg("text", { class: "axis", x: Math.min(x(t), W - 4), y: H - 4, "text-anchor": x(t) > W - 24 ? "end" : "middle" }, text));
    const paths = parts.map((part) => lines.map((l, i) => {
      const some = part.filter((p) => known(l.of(p.mean)));
      if (!some.length) return null;
      const path = (of) => some.map((p, i) => (i ? "L" : "M") + x(p.t).toFixed(1) + " " + y(l.of(of(p))).toFixed(1)).join("");
      return [svg("path", { class: "area l" + i, d: path((p) => p.most) + `L${x(some[some.length - 1].t).toFixed(1)} ${y(0)}L${x(some[0].t).toFixed(1)} ${y(0)}Z` }),
        svg("path", { class: "line l" + i, d: path((p) => p.mean) })];
    }));
    const changes = parts.slice(1).filter((p, i) => p[0].epoch !== parts[i][0].epoch).map(([p]) => [
      svg("line", { class: "mark", x1: x(p.t), x2: x(p.t), y1: top, y2: H - bottom }),
      svg("text", { class: "mark", x: Math.min(x(p.t) + 4, W - 4), y: 12, "text-anchor": x(p.t) > W - 60 ? "end" : "start" }, "epoch " + p.epoch),
    ]);
    put(drawing, grid, times, paths, changes);
    const last = drawn[drawn.length - 1], fresh = last && end - last.t < 5;
    const mean = (l) => {
      const some = drawn.filter((p) => known(l.of(p.mean)));
      return some.length ? some.reduce((n, p) => n + l.of(p.mean), 0) / some.length : null;
    };
    put(value, live ? (fresh ? say((l) => l.of(last.mean)) : "–") : drawn.length ? "on average " + say(mean) : "–");
    body.setAttribute("aria-label", `${title}: ${value.textContent}${live ? " now" : ""}, at most ${lines.map((l, i) => (l.name ? l.name + " " : "") + format(peaks[i])).join(", ")} in the last ${range.label}`);
  }
  return { figure, update };
}

// spark is a line of the last minute, without axes.
export function spark(list, of, kind, label) {
  const end = now() / 1000, begin = end - 60;
  const near = list.filter((s) => Date.parse(s.time) / 1000 > begin);
  const peak = Math.max(1e-9, ...near.map((s) => of(s) || 0));
  const d = near.map((s, i) => (i ? "L" : "M") + (((Date.parse(s.time) / 1000 - begin) / 60) * 120).toFixed(1) + " " + (26 - ((of(s) || 0) / peak) * 22).toFixed(1)).join("");
  return svg("svg", { class: "spark " + kind, viewBox: "0 0 120 28", preserveAspectRatio: "none", role: "img", "aria-label": label }, svg("path", { class: "line", d }));
}
