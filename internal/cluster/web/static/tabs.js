// SPDX-License-Identifier: Apache-2.0
// Tabs, whose panels all stay in the page, so that a console survives a look at another one.

import { h } from "./dom.js";

// tabs takes the content of each panel by its label. The address of the page is base, a slash and the label in lower case.
export function tabs(base, panels, chosen) {
  const all = Object.entries(panels).map(([label, content]) => {
    const id = label.toLowerCase();
    return { id,
      tab: h("button", { type: "button", class: "quiet", role: "tab", id: "tab-" + id, "aria-controls": "panel-" + id, onclick: () => open(id) }, label),
      panel: h("div", { class: "panel", role: "tabpanel", id: "panel-" + id, "aria-labelledby": "tab-" + id }, content) };
  });
  function show(id) {
    for (const t of all) {
      t.panel.hidden = t.id !== id;
      t.tab.tabIndex = t.id === id ? 0 : -1;
      t.tab.setAttribute("aria-selected", t.id === id);
    }
  }
  function open(id) {
    show(id);
    history.replaceState(null, "", base + "/" + id);
  }
  function step(e) {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[e.key], next = by && all.at((all.findIndex((t) => t.tab === e.target) + by) % all.length);
    if (!next) return;
    open(next.id);
    next.tab.focus();
  }
  show(all.some((t) => t.id === chosen) ? chosen : all[0].id);
  return { open, elements: [h("div", { class: "tablist", role: "tablist", onkeydown: step }, all.map((t) => t.tab)), all.map((t) => t.panel)] };
}
