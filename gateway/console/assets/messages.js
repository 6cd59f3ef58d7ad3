// Runs a search step by step, and follows a topic live. Each step is a page that the server renders: without this script
// the links "Continue" and "Newer messages" lead to the same pages.
"use strict";

(() => {
  const byId = (id) => document.getElementById(id);
  const [records, more, cancel, tailLink] = ["records", "more", "cancel", "tail"].map(byId);
  if (!records) return;
  const ROWS_MAX = 500;
  const status = document.querySelector("#progress p");
  let running = null;

  async function load(url, signal) {
    const response = await fetch(url, { signal, redirect: "manual" });
    if (response.type === "opaqueredirect") throw new Error("your session has expired; reload the page");
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!response.ok) throw new Error(page.querySelector("main .notice, main p:not(.path)")?.textContent);
    return page;
  }

  // Runs one job at a time.
  async function run(job) {
    running?.abort();
    const mine = (running = new AbortController());
    try {
      await job(mine.signal);
    } catch (error) {
      if (!mine.signal.aborted) status.textContent = `Stopped: ${error.message || "the console does not respond"}`;
    }
    if (running === mine) running = null;
  }

  // A step can find records that are older or newer than those of the step before. A partition stays in offset order.
  function insert(row) {
    const sign = "newestFirst" in records.dataset ? -1 : 1;
    let previous = records.lastElementChild;
    const isAfter = ({ dataset }) => dataset.partition !== row.dataset.partition && sign * (dataset.time - row.dataset.time) > 0;
    while (previous && isAfter(previous)) previous = previous.previousElementSibling;
    if (previous) previous.after(row);
    else records.prepend(row);
  }

  async function search() {
    const hadFocus = more.contains(document.activeElement);
    [cancel.hidden, more.hidden] = [false, true];
    await run(async (signal) => {
      do {
        const page = await load(more.querySelector("a").href, signal);
        [...page.getElementById("records").children].filter((row) => !byId(row.id)).forEach(insert);
        byId("warnings").append(...page.getElementById("warnings").children);
        more.replaceChildren(...page.getElementById("more").children);
        status.textContent = page.querySelector("#progress p").textContent;
        document.querySelector("progress")?.setAttribute("value", page.querySelector("progress").value);
      } while (more.querySelector("[data-running]"));
    });
    [cancel.hidden, more.hidden] = [true, false];
    if (hadFocus) more.querySelector("a")?.focus({ preventScroll: true });
  }

  cancel.addEventListener("click", () => {
    running?.abort();
    status.textContent = `Cancelled: ${status.textContent}`;
  });
  more.addEventListener("click", (event) => {
    if (!event.target.closest("a")) return;
    event.preventDefault();
    search();
  });
  if (more.querySelector("[data-running]")) search();
  if (!tailLink) return;

  const live = document.createElement("button");
  live.id = "live";
  live.type = "button";
  live.textContent = "Live tail";
  live.setAttribute("aria-pressed", "false");
  tailLink.replaceWith(live);
  let [url, received, skipped] = [tailLink.href, 0, 0];
  const describe = () =>
    `${received.toLocaleString("en")} new${skipped > 0 ? `, ${skipped.toLocaleString("en")} skipped to keep up` : ""}`;

  async function follow(signal) {
    for (;;) {
      const page = await load(url, signal);
      const [rows, next] = [[...page.getElementById("records").children], page.getElementById("tail")];
      url = next.getAttribute("href");
      received += rows.length;
      skipped += Number(next.dataset.skipped);
      rows.forEach((row) => row.classList.add("new"));
      records.prepend(...rows.filter((row) => !byId(row.id)));
      // After rows were dropped, the link to older ones would leave a gap.
      if (records.children.length > ROWS_MAX) more.replaceChildren();
      while (records.children.length > ROWS_MAX) records.lastElementChild.remove();
      byId("warnings").replaceChildren(...page.getElementById("warnings").children);
      status.textContent = `Live: ${describe()}.`;
      do await new Promise((resolve) => setTimeout(resolve, 1000));
      while (document.hidden && !signal.aborted);
    }
  }

  let turn = 0;
  live.addEventListener("click", async () => {
    const [mine, isOn] = [++turn, live.getAttribute("aria-pressed") === "false"];
    live.setAttribute("aria-pressed", isOn);
    status.textContent = `${isOn ? "Live" : "Paused"}: ${describe()}.`;
    document.querySelector("progress")?.remove();
    if (!isOn) return running?.abort();
    await run(follow);
    if (mine === turn) live.setAttribute("aria-pressed", "false");
  });
})();
