// SPDX-License-Identifier: Apache-2.0
// The search of the manual. It finds the sections (sections.js) that have all words.

const maxShown = 30;
const [input, count, found] = ["words", "count", "found"].map((id) => document.getElementById(id));

// A word counts most in a heading, and the guide comes before the internals.
function score(section, words) {
  const title = (section.page + " " + section.title).toLowerCase(), text = section.text.toLowerCase();
  const points = words.map((word) => (title.includes(word) ? 10 : 0) + Math.min(text.split(word).length - 1, 5));
  const weight = section.link.startsWith("internals/") ? 0.3 : 1;
  return points.includes(0) ? 0 : weight * points.reduce((a, b) => a + b);
}

function result(section, word) {
  const [item, link, excerpt] = ["li", "a", "p"].map((tag) => document.createElement(tag));
  const from = Math.max(section.text.toLowerCase().indexOf(word) - 60, 0);
  link.href = section.link;
  link.textContent = section.page === section.title ? section.page : section.page + " › " + section.title;
  excerpt.textContent = (from ? "… " : "") + section.text.slice(from, from + 200) + " …";
  item.append(link, excerpt);
  return item;
}

function search() {
  const words = input.value.toLowerCase().split(/\s+/).filter(Boolean);
  const hits = words.length ? sections.map((s) => [score(s, words), s]).filter(([points]) => points > 0).sort((a, b) => b[0] - a[0]) : [];
  count.textContent = words.length ? `Sections with these words: ${hits.length}` : "";
  found.replaceChildren(...hits.slice(0, maxShown).map(([, s]) => result(s, words[0])));
  history.replaceState(null, "", "#" + encodeURIComponent(input.value));
}

input.addEventListener("input", search);
input.value = decodeURIComponent(location.hash.slice(1));
search();
