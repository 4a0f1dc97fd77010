// SPDX-License-Identifier: Apache-2.0
// The files of a guest at a moment of its archive. Names stay as the API spells them, and go back to it that way.

import { h, put, bytes, day, clock } from "./dom.js";
import { ask, vmPath } from "./api.js";
import { putBackPanel } from "./putback.js";

document.head.append(h("link", { rel: "stylesheet", href: "files.css" }));

// A longer directory is narrowed with the filter.
const maxRows = 500;

const stamp = (t) => day(t) + " " + clock(t);
const join = (dir, name) => (dir === "/" ? "" : dir) + "/" + name;
const parent = (path) => path.slice(0, path.lastIndexOf("/")) || "/";
const directoriesFirst = (a, b) => (b.type === "directory") - (a.type === "directory");

export function fileBrowser(vm) {
  const title = h("h3"), notes = h("div", { role: "status" }), table = h("div", { class: "scroll" });
  const place = h("input", { id: "files-path", "aria-label": "Path in the guest", value: "/", spellcheck: false, onkeydown: (e) => e.key === "Enter" && go(place.value || "/") });
  const filter = h("input", { id: "files-filter", type: "search", placeholder: "Filter", "aria-label": "Filter the names", oninput: () => draw() });
  const up = h("button", { type: "button", id: "files-up", onclick: () => go(parent(path)) }, "Up");
  const tar = h("a", { id: "files-tar", download: "", hidden: true }, "Download as tar");
  const back = putBackPanel(vm), putBack = (of) => back.start({ ...moment, path: of });
  const all = h("button", { type: "button", id: "files-put-back", onclick: () => putBack(path) }, "Put back …");
  const close = h("button", { type: "button", id: "files-close", class: "quiet", onclick: () => (element.hidden = true) }, "Close");
  const element = h("div", { id: "files", hidden: true }, h("div", { class: "bar" }, title, close), h("div", { class: "bar" }, up, place, filter, tar, all), back.element, notes, table);
  let moment = null, path = "/", listing = null, asked = 0;

  const route = (what, of) => vmPath(vm, `/archive/${what}?` + new URLSearchParams({ ...moment, path: of, escaped: true }));

  function show(t, chosen) {
    [moment, element.hidden] = [chosen, false];
    put(title, `Files at ${stamp(t)}`);
    go(path);
  }

  async function go(to) {
    const number = ++asked;
    [path, place.value, filter.value, listing] = [to, to, "", null];
    put(notes, h("p", { class: "muted" }, "Reading. The first directory of a moment may need a replay of its log."));
    draw();
    try {
      const answer = await ask("GET", route("listing", to));
      if (number !== asked) return;
      [listing, path, place.value] = [answer, answer.path, answer.path];
      put(notes, (answer.warnings || []).map((text) => h("p", { class: "note wait" }, text)));
    } catch (e) {
      if (number === asked) put(notes, h("p", { class: "note bad" }, e.message));
    }
    draw();
  }

  const pathOf = (f) => (listing.type === "directory" ? join(path, f.name) : path);

  function nameOf(f) {
    const full = pathOf(f);
    const enter = (label) => h("button", { type: "button", onclick: () => go(full) }, label);
    if (f.error) return [f.name, h("span", { class: "problem" }, f.error)];
    if (f.type === "file") return h("a", { href: "/v1" + route("file", full), download: "" }, f.name);
    if (f.type === "directory") return enter(f.name + "/");
    if (f.type === "symlink") return [enter(f.name), h("span", { class: "muted" }, " → " + f.target)];
    return [f.name, h("span", { class: "muted" }, ` (${f.type})`)];
  }

  function row(f) {
    const name = h("td", {}, nameOf(f), f.warning && h("span", { class: "problem" }, f.warning));
    if (f.error) return h("tr", {}, name, h("td", { colspan: 5 }));
    return h("tr", {}, name, h("td", { class: "size" }, f.type === "file" && bytes(f.size)), h("td", {}, stamp(new Date(f.modified))),
      h("td", {}, `${f.owner || f.uid}:${f.group || f.gid}`), h("td", {}, f.mode),
      h("td", {}, f.type === "file" && h("button", { type: "button", class: "put-back", "aria-label": `Put ${f.name} back`, onclick: () => putBack(pathOf(f)) }, "Put back …")));
  }

  function draw() {
    [up.disabled, tar.hidden, tar.href] = [path === "/", listing?.type !== "directory", "/v1" + route("tar", path)];
    all.disabled = !listing;
    if (!listing) return put(table);
    const wanted = filter.value.toLowerCase(), files = listing.files.filter((f) => f.name.toLowerCase().includes(wanted)).sort(directoriesFirst);
    const head = ["Name", "Size", "Modified", "Owner", "Mode"].map((text) => h("th", { scope: "col", class: text.toLowerCase() }, text));
    put(table, files.length > 0 && h("table", {}, h("thead", {}, h("tr", {}, head, h("td"))), h("tbody", {}, files.slice(0, maxRows).map(row))),
      files.length === 0 && h("p", { class: "muted" }, wanted ? "No name matches the filter." : "The directory is empty."),
      files.length > maxRows && h("p", { class: "muted" }, `These are the first ${maxRows} of ${files.length} names. Use the filter to find others.`));
  }
  return { element, show };
}
