// SPDX-License-Identifier: Apache-2.0
// Requests to the API.

import { setClock } from "./dom.js";
import { parse } from "./wording.js";

// Problem is a request that has failed. Its status is 0 if there was no answer, and its code is that of the API.
export class Problem extends Error {
  constructor(status, text, code) {
    super(text);
    Object.assign(this, { status, code });
  }
}

// session gets the event "ended" when the daemon no longer knows the token.
export const session = new EventTarget();

// basis is what the user had in view when asking for a change. vms() are the VMs as they were then, and task names the task that the next change begins.
export const basis = { vms: () => new Map(), task: "" };

function headersOfChange(path) {
  const version = basis.vms().get(decodeURIComponent(/^\/vms\/([^/?]+)/.exec(path)?.[1] || ""))?.version, task = basis.task;
  basis.task = "";
  return { ...(version && { "If-Match": `"${version}"` }), ...(task && { "Tandem-Task": task }) };
}

async function request(method, path, body, signal) {
  const options = { method, signal, credentials: "same-origin", cache: "no-store", headers: method === "GET" ? {} : headersOfChange(path) };
  if (body !== undefined) {
    options.headers["Content-Type"] = "application/json";
    options.body = JSON.stringify(body);
  }
  const answer = await fetch("/v1" + path, options).catch(silent);
  setClock(answer.headers.get("Date"));
  if (answer.ok) return answer;
  if (answer.status === 401) session.dispatchEvent(new Event("ended"));
  const { error, code } = await answer.text().then(parse).catch(() => ({}));
  throw new Problem(answer.status, error || "the node answered with HTTP status " + answer.status, code);
}

function silent() {
  throw new Problem(0, "the node does not answer: is its daemon running?");
}

export async function ask(method, path, body, signal) {
  const text = await (await request(method, path, body, signal)).text().catch(silent);
  return text ? parse(text) : {};
}

// download saves an answer as a file.
export async function download(path, name) {
  const answer = await request("GET", path);
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(await answer.blob()), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

export const vmPath = (name, rest = "") => "/vms/" + encodeURIComponent(name) + rest;

// socketTo opens a WebSocket to a path of the API.
export function socketTo(path) {
  const s = new WebSocket((location.protocol === "https:" ? "wss://" : "ws://") + location.host + "/v1" + path);
  s.binaryType = "arraybuffer";
  return s;
}
