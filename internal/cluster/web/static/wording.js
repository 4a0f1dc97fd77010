// SPDX-License-Identifier: Apache-2.0
// The daemon writes one text for the command, the mail and the page. Here its times get the page's zone, and its flags become words.

import { dated } from "./dom.js";

// prose are the fields of the API that hold the daemon's sentences.
const prose = new Set(["error", "summary", "evidence", "remedy", "detail", "trouble", "text", "why", "over", "warning", "warnings", "conflicts"]);

// labels are what the page calls a flag, where that is not the flag's own name.
const labels = { allow: "rule", as: "second VM", for: "how long", ft: "FT", "discard-present": "even if the archive lacks the present state", "start=false": "do not start", yes: "confirm" };

// A quotation is the user's own text, and a whole command is for a terminal, so both keep their flags.
const parts = /"(?:[^"\\]|\\.)*"|\btandem [a-z](?:(?![,;:.] | or )[^'"\n])*|(?<=^|[ (])--([a-z][a-z0-9-]*(?:=false)?)|(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(?::\d\d)?)(\.\d+)?(?: UTC|Z)/g;

const reword = (text) => text.replace(parts, (all, flag, date, time, fraction = "") =>
  flag ? `“${labels[flag] || flag.replaceAll("-", " ")}”` : date ? dated(new Date(`${date}T${time}Z`)) + fraction : all);

const revive = (key, value) => (!prose.has(key) ? value : Array.isArray(value) ? value.map((x) => revive(key, x)) : typeof value === "string" ? reword(value) : value);

// parse reads JSON from the daemon.
export const parse = (text) => JSON.parse(text, revive);
