// Looks at the console as people do: `node console.mjs URL CHROMIUM [FOLDER]`. Each page in light and dark, wide and narrow, then with
// keys alone. FOLDER takes a picture of each. Prints what is wrong, and ends with 1 if anything is.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

import { chromium } from "playwright-core";

import { cli, compareWithCli, followLinks, rows } from "./console-views.mjs";

const [url, executablePath, folder] = process.argv.slice(2);
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
// Ends what hangs. A slow machine is no fault.
const PATIENCE = 300_000;
const EVIL = encodeURIComponent("<img src=x onerror=alert(1)>");
const PAGES = {
  overview: "/",
  topics: "/topics",
  topic: "/topics/orders",
  messages: "/topics/orders/messages",
  search: "/topics/orders/messages?key=customer-7&q=cents%22:1",
  "search-invalid": `/topics/orders/messages?from=${EVIL}`,
  evil: "/topics/evil/messages",
  produce: "/topics/orders/produce",
  settings: "/topics/orders/settings",
  deletions: "/topics/texts/deletions",
  consumers: "/topics/orders/consumers",
  "create-topic": "/create-topic",
  "deleted-topics": "/deleted-topics",
  undelete: "/undelete?name=obsolete&id=0",
  users: "/users",
  user: `/user?name=${EVIL}`,
  acls: "/acls",
  "delete-acl": "/acls/delete?principal=User:billing&resource=3&pattern=3&name=billing&operation=3",
  quotas: "/quotas",
  quota: "/quota?user=billing",
  "delete-group": "/group/delete?name=billing",
  groups: "/groups",
  group: "/group?name=billing",
  "evil-group": `/group?name=${EVIL}`,
  reset: "/group/reset?name=billing&to=oldest",
  subscriptions: "/subscriptions",
  subscription: "/subscription?topic=orders&name=shipping",
  timers: "/subscription?topic=later&name=__esker_timers",
  "subscription-actions": `/subscription/actions?topic=texts&name=${EVIL}`,
  nodes: "/nodes",
  node: "/node?role=gateway&name=gateway-1",
  costs: "/costs",
  conditions: "/conditions",
  events: "/events",
  login: "/login",
  "not-there": `/topics/${EVIL}`,
};
const FAILING = ["not-there", "search-invalid"];

const wrong = [];
const tell = (what) => {
  wrong.push(what);
  console.log(`  ${what}`);
};
const quiet = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update"];
const browser = await chromium.launch({ executablePath, args: [...quiet, "--disable-sync"] });

// Without the policy that keeps scripts from running: text must stay text even then.
async function open(options) {
  const context = await browser.newContext({ ...options, bypassCSP: true });
  context.setDefaultTimeout(PATIENCE);
  context.on("dialog", async (dialog) => {
    tell(`something ran: ${dialog.message()}`);
    await dialog.dismiss();
  });
  context.on("weberror", (error) => tell(`a script failed: ${error.error().message}`));
  return context;
}

// What is looked for would be seen.
const proof = await browser.newPage();
proof.setDefaultTimeout(PATIENCE);
const ran = proof.waitForEvent("dialog").then((dialog) => dialog.dismiss());
await proof.setContent(decodeURIComponent(EVIL));
await ran;
await proof.close();

const advice = new Set();
for (const colorScheme of ["light", "dark"]) {
  for (const width of [1280, 390]) {
    // A quick run has each theme and each width once.
    if (!folder && !process.env.ESKER_LONG && (colorScheme === "dark") !== (width === 390)) continue;
    const context = await open({ colorScheme, viewport: { width, height: 844 } });
    const page = await context.newPage();
    for (const [name, path] of Object.entries(PAGES)) {
      const at = `${name}, ${colorScheme}, ${width} wide`;
      const response = await page.goto(url + path);
      if (response.ok() === FAILING.includes(name)) tell(`${at}: status ${response.status()}`);
      // Folded forms and the first record are checked too.
      await page.evaluate(() => document.querySelectorAll(".folded, .export, #records li:first-child details").forEach((part) => (part.open = true)));
      if (folder) await page.screenshot({ path: `${folder}/${name}-${colorScheme}-${width}.png`, fullPage: true });
      const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      if (excess > 0) tell(`${at}: wider than the window by ${excess}`);
      await page.addScriptTag({ content: axe });
      const { violations } = await page.evaluate(() => globalThis.axe.run());
      for (const { id, impact, help, nodes } of violations) {
        if (["serious", "critical"].includes(impact)) tell(`${at}: ${id}: ${help}: ${nodes[0].target}`);
        else advice.add(id);
      }
    }
    await context.close();
  }
}

if (advice.size === 0) tell("axe has no minor or moderate findings any more: remove their tolerance");
else console.log(`TOLERATED  deploy/test/console: accessibility findings that axe rates below serious: ${[...advice].sort().join(", ")}`);

// Keys alone: from the overview to a partition that moves, and to a group that reads again.
const context = await open({ viewport: { width: 1280, height: 844 } });
const page = await context.newPage();
const focused = () => page.evaluate(() => (document.activeElement.labels?.[0] ?? document.activeElement).textContent.trim());

async function tabTo(word) {
  const passed = [];
  for (let presses = 0; presses < 200; presses++) {
    await page.keyboard.press("Tab");
    const text = await focused();
    if (text.startsWith(word)) {
      const outline = await page.evaluate(() => getComputedStyle(document.activeElement).outlineStyle);
      if (outline === "none") tell(`nobody sees that ${word} is chosen`);
      return;
    }
    passed.push(text.slice(0, 20));
  }
  throw new Error(`keys do not lead to ${word}, but to ${passed.slice(0, 40).join(", ")}`);
}

async function press(word, key = "Enter") {
  await tabTo(word);
  await Promise.all([page.waitForNavigation(), page.keyboard.press(key)]);
}

// The script has asked for news, and has nothing to complain of.
async function followed() {
  const answer = await page.waitForResponse((response) => response.request().resourceType() === "fetch");
  if (!answer.ok()) tell(`${page.url()}: its news are ${answer.status()} ${answer.url()}`);
}

const shows = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
const button = (name) => page.getByRole("button", { name, exact: true });
const link = (name) => page.getByRole("link", { name }).first();
const field = (name) => page.getByLabel(name, { exact: true }).locator("visible=true");
const picture = async (name) => folder && page.screenshot({ path: `${folder}/${name}.png` });

async function messages() {
  await page.goto(`${url}/topics/orders/messages`);
  await link("Load more").click();
  await page.locator("#records > li").nth(99).waitFor();

  // The record is at the far end of the log, several budgets away.
  await page.goto(`${url}/topics/logs/messages?q=needle&budget=1`);
  await shows("#progress", "The budget is used up");
  await picture("search-budget");
  // This step never gets a response, so only Cancel can end it.
  await page.route(/cursor=/, () => {}, { times: 1 });
  await link("Continue").click();
  await button("Cancel").click();
  await shows("#progress", "Cancelled");
  while (!(await page.textContent("#progress")).includes("Search complete")) {
    await link("Continue").click();
    await button("Cancel").waitFor({ state: "hidden" });
  }
  await shows("#records", "needle");

  await page.goto(`${url}/topics/evil/messages?q=live`);
  await page.locator("#live").click();
  console.log("produce evil filtered out");
  console.log(`produce evil live ${decodeURIComponent(EVIL)}`);
  await shows("#records", `live ${decodeURIComponent(EVIL)}`);
  await shows("#progress", "Live: 1 new");
  await picture("live-tail");
}

async function forms() {
  await page.goto(`${url}/topics`);
  await link("Create topic").click();
  await field("Name").fill("payments");
  await field("Retention time").fill("soon");
  await button("Create topic").click();
  await shows("[role=alert]", "retention.ms");
  await picture("form-rejected");
  await field("Retention time").fill("7d");
  await button("Create topic").click();
  await shows("h1", "payments");
  await link("Produce").click();
  await field("Value").fill('{"a":\n1}');
  await field("Headers").fill("source=console");
  await button("Produce record").click();
  await link("View it").click();
  await shows("#records", '{"a": 1}');
  await link("Settings").click();
  await field("retention.ms").fill("12h");
  await button("Save configs").click();
  await shows("main", "12 h");
  await field("Type the topic's name to confirm").fill("payments");
  await button("Delete topic").click();
  await link("Undelete payments").click();
  await button("Undelete topic").click();
  await shows("#partitions", "Next offset");

  for (const [menu, form, fields, submit, row] of [
    ["Users", "Create a user", { Name: "ann", Password: "secret" }, "Create user", "SCRAM-SHA-512"],
    ["ACLs", "Grant a consumer", { Principal: "User:ann", Topic: "pay*", "Consumer group": "g" }, "Grant access", "topic:pay*"],
    ["Quotas", "Set a quota", { Name: "ann", "Produce rate": "3MiB" }, "Set quota", "3.0 MiB/s"],
  ]) {
    await link(menu).click();
    await page.locator("summary", { hasText: form }).click();
    for (const [name, value] of Object.entries(fields)) await field(name).fill(value);
    await button(submit).click();
    await shows(".notice.good", "");
    await shows("tbody tr", row);
  }
}

async function sorting() {
  await page.goto(`${url}/subscriptions`);
  for (const [order, expected] of [["descending", ["4,988", "1", "0"]], ["ascending", ["0", "1", "4,988"]]]) {
    await link("Backlog").click();
    await shows(`[aria-sort=${order}]`, "Backlog");
    assert.deepEqual((await rows(page, "subscription", ["Backlog"])).flat(), expected);
  }
  await page.goto(url + PAGES.topic);
  const changed = (await rows(page, "config", ["Config", "Source"])).filter(([, source]) => source !== "default");
  assert.deepEqual(changed, [["retention.ms", "changed"]]);
}

async function subscriptions() {
  const described = (name) => cli("subscription", "describe", `orders/${name}`)[0];
  await page.goto(url + PAGES.subscription);
  await shows(".figures li", /Dead letters\s*12\s/);
  assert.equal(described("shipping").dead_letters, 12);
  await link("Browse").click();
  await shows("#progress", "12 matches");
  await page.goBack();
  await link("Redrive").click();
  await button("Redrive dead letters").click();
  await link("Show the backlog").click();
  await shows(".figures li", /Dead letters\s*0\s/);
  await shows(".legend li", "Backlog 5,000");

  await page.goto(url + PAGES.consumers);
  await page.locator("summary", { hasText: "New subscription" }).click();
  await field("Name").fill("audit");
  await field("Start at").fill("oldest");
  await field("Mode").selectOption("key");
  await button("Create subscription").click();
  await link("Actions").click();
  await field("Partition").fill("0");
  await field("Offset").fill("0");
  await button("Skip record").click();
  await shows(".notice.good", "is skipped");
  await field("Reset to").fill("10");
  await field("Partitions").fill("1-2");
  await button("Show what would change").click();
  await shows("tbody", "10 skipped");
  await picture("subscription-reset");
  const { backlog, mode } = described("audit");
  assert.deepEqual([backlog, mode], [4_999, "key"]);
  await button("Reset subscription").click();
  await shows(".figures li", /Backlog\s*4,979/);
  await link("Actions").click();
  await page.getByRole("checkbox", { name: "cannot be undone" }).check();
  await button("Delete subscription").click();
  await shows("#list", "3 subscriptions");
}

try {
  await page.goto(`${url}/login`);
  const opened = await followLinks(page, Object.entries(PAGES).filter(([name]) => !FAILING.includes(name)).map(([, path]) => path));
  await sorting();
  await subscriptions();
  console.log(`  links lead to ${opened} pages`);
  if (folder || process.env.ESKER_LONG) await compareWithCli(page, url);

  await page.goto(url);
  await press("Topics");
  await press("orders");
  await tabTo("Move it to");
  await page.keyboard.press("ArrowDown");
  await press("Move");
  if (!(await page.textContent("main")).includes("is now the leader")) tell("keys did not move a partition");
  await followed();
  await press("Groups");
  await press("billing");
  await tabTo("Reset to");
  await page.keyboard.type("oldest");
  await press("Show what would change");
  await press("Reset the group");
  if (!(await page.textContent("main")).includes("offsets are set")) tell("keys did not reset a group");
  await followed();

  // The page follows by itself, until it is told to wait.
  await page.goto(`${url}/topics/evil`);
  const before = await page.textContent("#partitions");
  console.log("produce evil one more");
  await page.waitForFunction((text) => document.querySelector("#partitions").textContent !== text, before);
  await messages();
  await forms();
} catch (error) {
  tell(error.message);
}
await browser.close();
process.exitCode = wrong.length > 0 ? 1 : 0;
