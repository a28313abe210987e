// The console works without this script: it only saves clicks.
"use strict";

// Continues a search until its page is left or it has enough results. The newest results stay on top, whichever part they come
// from.
async function searchOn(found) {
  const leaving = new AbortController();
  addEventListener("pagehide", () => leaving.abort());
  for (;;) {
    const progress = found.querySelector(".progress[data-goes-on]");
    if (!progress) return;
    let part;
    try {
      const response = await fetch(progress.dataset.next + "&part=1", { signal: leaving.signal });
      if (!response.ok) return;
      part = new DOMParser().parseFromString(await response.text(), "text/html");
    } catch {
      return;
    }
    addPart(found, part);
  }
}

function addPart(found, part) {
  const next = part.querySelector(".progress");
  if (!next) return location.reload();
  found.querySelector(".progress").replaceWith(next);
  const table = part.querySelector("table");
  if (!table) {
    if (!next.hasAttribute("data-goes-on") && !found.querySelector("table")) {
      const empty = found.querySelector(".empty");
      if (empty) empty.textContent = "Nothing found.";
    }
    return;
  }
  showTimes(part);
  const body = found.querySelector("tbody");
  if (!body) {
    found.querySelector(".empty")?.remove();
    found.append(part.querySelector(".scroll"));
    return;
  }
  const time = (row) => row.querySelector("time")?.dateTime ?? "";
  for (const row of table.tBodies[0].rows) {
    let place = body.lastElementChild;
    while (place && time(place) < time(row)) place = place.previousElementSibling;
    if (place) place.after(row.cloneNode(true));
    else body.prepend(row.cloneNode(true));
  }
}

// Older results come into the page that is there. It stays as it is then, though others come every few seconds.
addEventListener("click", (event) => {
  const more = event.target.closest("[data-search] .progress a");
  if (!more) return;
  event.preventDefault();
  more.closest("main").removeAttribute("data-live");
  more.closest(".progress").toggleAttribute("data-goes-on", true);
  searchOn(more.closest("[data-search]"));
});

function localText(time) {
  const date = new Date(time.dateTime);
  if (Number.isNaN(date.valueOf())) return time.dataset.utc;
  const text = new Date(date - date.getTimezoneOffset() * 60000).toISOString().replace("T", " ").replace("Z", "");
  return text + (time.dataset.utc.endsWith("UTC") ? " local" : "");
}

// Times are in UTC, or in the zone of the browser.
function showTimes(root) {
  const isLocal = localStorage.getItem("times") === "local";
  for (const time of root.querySelectorAll("time")) {
    time.dataset.utc ??= time.textContent;
    time.textContent = isLocal ? localText(time) : time.dataset.utc;
  }
  const [from, to] = isLocal ? ["(UTC)", "(local)"] : ["(local)", "(UTC)"];
  for (const title of root.querySelectorAll("th")) {
    if (title.textContent.includes(from)) title.textContent = title.textContent.replace(from, to);
  }
  for (const cell of root.querySelectorAll("td[data-title]")) cell.dataset.title = cell.dataset.title.replace(from, to);
}

function begin(root) {
  showTimes(root);
  for (const found of root.querySelectorAll("[data-search]")) searchOn(found);
}

// Pages whose numbers change are fetched again, unless a part of them is focused, selected or unfolded.
async function refresh(main) {
  const isBusy = main.contains(document.activeElement) || !getSelection().isCollapsed || main.querySelector("details[open]");
  if (isBusy || document.hidden || sessionStorage.getItem("live") === "off") return;
  try {
    const response = await fetch(location.href);
    if (!response.ok || response.redirected) return;
    const next = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
    if (!next || !main.hasAttribute("data-live")) return;
    main.replaceChildren(...next.childNodes);
    begin(main);
  } catch {
    // The next time may work.
  }
}

// The switches in the head of the page. The browser remembers them.
const main = document.querySelector("main");
const head = document.querySelector("header nav");

function addSwitch(title, meaning, isOn, change) {
  const label = document.createElement("label");
  const box = document.createElement("input");
  box.type = "checkbox";
  box.checked = isOn;
  box.addEventListener("change", () => change(box.checked));
  label.className = "switch";
  label.title = meaning;
  label.append(box, ` ${title}`);
  head.after(label);
}

if (head) {
  addSwitch("Local time", "Show times in the zone of this browser, not in UTC", localStorage.getItem("times") === "local", (isOn) => {
    localStorage.setItem("times", isOn ? "local" : "utc");
    showTimes(main);
  });
}
if (head && main.hasAttribute("data-live")) {
  addSwitch("Live", "Fetch new numbers every five seconds", sessionStorage.getItem("live") !== "off", (isOn) => {
    sessionStorage.setItem("live", isOn ? "on" : "off");
  });
  setInterval(() => { if (main.hasAttribute("data-live")) refresh(main); }, 5000);
}
begin(main);

// Who writes into the field of a choice wants that choice.
addEventListener("input", (event) => {
  const choice = event.target.closest(".choice")?.querySelector("[type=radio]");
  if (choice && choice !== event.target && event.target.value) choice.checked = true;
});

// Some changes take their time.
addEventListener("submit", (event) => {
  const button = event.target.querySelector("button");
  if (!event.target.dataset.wait || !button) return;
  button.disabled = true;
  button.textContent = event.target.dataset.wait;
});

// A slash leads to the field for searching, as in other consoles.
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.closest("input, textarea, select")) return;
  const field = document.querySelector("[data-focus]");
  if (!field) return;
  event.preventDefault();
  field.focus();
  field.select();
});
