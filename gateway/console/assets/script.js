// Fetches the marked parts of a page again: every 2 s, or as many seconds as `data-live` says. Without this the pages are
// as they were when they were opened.
"use strict";

const parts = [...document.querySelectorAll("[data-live]")].map((part) => part.id);
const seconds = (id) => Number(document.getElementById(id)?.dataset.live) || 2;
const next = new Map(parts.map((id) => [id, seconds(id)]));
const from = document.body.dataset.from ?? location.href;
let paused = false;
let asking = false;

// What somebody has opened, or is at, stays so.
function replace(old, fresh) {
  if (old.innerHTML === fresh.innerHTML && old.className === fresh.className) return;
  const at = [...old.querySelectorAll("a, button, input, select, summary, [tabindex]")].indexOf(document.activeElement);
  const opened = [...old.querySelectorAll("details")].map((details) => details.open);
  const scrolled = [...old.querySelectorAll(".scroll")].map((box) => box.scrollLeft);
  old.className = fresh.className;
  old.replaceChildren(...fresh.childNodes);
  old.querySelectorAll("details").forEach((details, n) => (details.open = opened[n] ?? false));
  old.querySelectorAll(".scroll").forEach((box, n) => (box.scrollLeft = scrolled[n] ?? 0));
  if (at >= 0) old.querySelectorAll("a, button, input, select, summary, [tabindex]")[at]?.focus({ preventScroll: true });
}

async function refresh(due) {
  asking = true;
  try {
    const answer = await fetch(from, { signal: AbortSignal.timeout(15000), redirect: "manual" });
    // The login has ended: the page says what to do.
    if (answer.type === "opaqueredirect") return location.reload();
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (!answer.ok) throw new Error(page.querySelector("main p")?.textContent);
    const selection = getSelection();
    for (const id of due) {
      const [old, fresh] = [document.getElementById(id), page.getElementById(id)];
      // Whoever marks text wants to copy it.
      const marked = !selection.isCollapsed && selection.containsNode(old, true);
      if (old && fresh && !marked) replace(old, document.importNode(fresh, true));
    }
    tell("");
  } catch (error) {
    tell(`This page is not up to date: ${error.message || "the console does not answer"}`);
  } finally {
    asking = false;
  }
}

// One line above all, only while there is something to say.
const line = document.createElement("p");
line.className = "health page";
line.setAttribute("role", "status");
line.hidden = true;

function tell(text) {
  if (line.textContent !== text) line.textContent = text;
  line.hidden = text === "";
}

if (parts.length > 0) {
  const button = document.createElement("button");
  button.className = "pause";
  button.type = "button";
  const show = () => (button.textContent = paused ? "Update" : "Pause");
  button.title = "This page updates itself";
  button.addEventListener("click", () => {
    paused = !paused;
    show();
  });
  show();
  // On a page with a form, only the health line changes.
  if (!document.body.dataset.from) document.getElementById("health").after(button);
  document.querySelector("main").before(line);
  setInterval(() => {
    if (paused || asking || document.hidden) return;
    const due = parts.filter((id) => {
      next.set(id, next.get(id) - 1);
      return next.get(id) <= 0;
    });
    due.forEach((id) => next.set(id, seconds(id)));
    if (due.length > 0) refresh(due);
  }, 1000);
}
