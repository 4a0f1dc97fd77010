// SPDX-License-Identifier: Apache-2.0
// Questions to the user, and the changes that they ask for.

import { h, toast, forgetTrouble } from "./dom.js";
import { ask, basis } from "./api.js";
import { state, changes } from "./store.js";

// seen are the VMs as they were when the open question was asked.
let seen = null;
basis.vms = () => seen || state.vms;

// sending is the footer of a dialog whose request is under way. It says whether that can be taken back, until end is called.
function sending(leave) {
  const id = (basis.task = "page-" + crypto.getRandomValues(new BigUint64Array(1))[0].toString(36)), label = leave.textContent;
  const note = h("p", { class: "note", id: "ask-sent", role: "status" });
  const cancel = h("button", { type: "button", id: "ask-cancel", onclick: () => ask("POST", `/tasks/${id}/cancel`).catch((e) => toast(e.message, true)) }, "Cancel the work");
  function draw() {
    const task = state.info.tasks?.find((t) => t.id === id);
    cancel.disabled = cancel.hidden = !task || !!task.committed || !!task.cancelled_by;
    note.textContent = task?.cancelled_by ? "The work is being undone."
      : cancel.hidden ? "The request has been sent, and cannot be cancelled at this point." : "The work has begun, and goes on if you close this dialog.";
  }
  leave.textContent = "Close";
  leave.before(cancel);
  leave.closest("footer").prepend(note);
  changes.addEventListener("draw", draw);
  draw();
  return function end() {
    changes.removeEventListener("draw", draw);
    [leave.textContent, basis.task] = [label, ""];
    for (const e of [note, cancel]) e.remove();
  };
}

// confirm asks whether something is meant; fields may be in the question. It answers false or the form's values.
// What act refuses is said in the question, which stays, with all that was typed.
export function confirm({ title, text, yes, no = "Cancel", bad, fields = [], act }) {
  const { promise, resolve } = Promise.withResolvers(), mine = (seen = new Map(state.vms));
  const trouble = h("p", { class: "note bad", role: "alert", hidden: true }), go = h("button", { type: "submit", id: "ask-yes", class: bad ? "bad" : "main" }, yes);
  const leave = h("button", { type: "button", id: "ask-no", onclick: () => dialog.close() }, no);
  const form = h("form", { method: "dialog" }, h("h2", { id: "ask-title" }, title), text.map((t) => h("p", {}, t)), fields, h("footer", {}, trouble, h("menu", {}, leave, go)));
  const dialog = h("dialog", { "aria-labelledby": "ask-title" }, form);
  let answer = false;
  form.addEventListener("submit", async (e) => {
    const values = Object.fromEntries(new FormData(form));
    forgetTrouble();
    if (!act) return (answer = values);
    e.preventDefault();
    go.disabled = trouble.hidden = true;
    const end = sending(leave);
    try {
      await act(values);
      answer = values;
      dialog.close();
    } catch (err) {
      if (!dialog.open) toast(err.message, true);
      [trouble.textContent, trouble.hidden] = [err.message, false];
    }
    end();
    go.disabled = false;
  });
  dialog.addEventListener("close", () => {
    dialog.remove();
    resolve(answer);
    setTimeout(() => seen === mine && (seen = null)); // the caller may make its request only now
  });
  document.body.append(dialog);
  dialog.showModal();
  (fields.length ? form.querySelector("select, input, textarea") : leave).focus();
  return promise;
}

// closeDialogs answers each open question with no. Those that are being carried out can be spared.
export function closeDialogs({ spareBusy } = {}) {
  for (const dialog of document.querySelectorAll("dialog")) if (!spareBusy || !dialog.querySelector("#ask-yes").disabled) dialog.close();
}
