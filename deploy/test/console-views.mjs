// Checks of console.mjs that span many pages. Each throws if it fails. The environment has the CLI's PROGRAM and address.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

export function cli(...words) {
  const output = execFileSync(process.env.PROGRAM, [...words, "--json"], { encoding: "utf8" });
  return output.split("\n").filter(Boolean).map((line) => JSON.parse(line));
}

// Opens every link of `paths`, and of one page of each further kind. Returns the number of pages.
export async function followLinks(page, paths) {
  const { dead, opened } = await page.evaluate(async (starts) => {
    const [pages, kinds, dead] = [new Map(), new Set(), []];
    const queue = starts.map((path) => ({ to: new URL(path, location), from: null }));
    for (const { to, from } of queue) {
      const path = to.pathname + to.search;
      if (to.origin !== location.origin) {
        dead.push(`${from}: ${to} leaves the console`);
        continue;
      }
      if (!pages.has(path)) {
        const response = await fetch(path);
        const [text, isHtml] = [await response.text(), response.headers.get("content-type").startsWith("text/html")];
        const html = new DOMParser().parseFromString(isHtml ? text : "", "text/html");
        pages.set(path, { status: response.status, ids: [...html.querySelectorAll("[id]")].map((part) => `#${part.id}`) });
        const kind = to.pathname.replace(/^\/topics\/[^/]+/, "topic") + to.searchParams.get("internal");
        if (!from || !kinds.has(kind)) {
          for (const link of html.querySelectorAll("a[href]")) queue.push({ to: new URL(link.getAttribute("href"), to), from: path });
        }
        kinds.add(kind);
      }
      const { status, ids } = pages.get(path);
      if (from && (status !== 200 || (to.hash && !ids.includes(to.hash)))) dead.push(`${from}: ${path}${to.hash} (${status})`);
    }
    return { dead, opened: pages.size };
  }, paths);
  assert.deepEqual(dead, []);
  assert.ok(opened > 5 * paths.length, `only ${opened} pages were found`);
  return opened;
}

// The rows of a table, with the cells of the named columns.
export const rows = (page, id, columns) =>
  page.locator(`#${id}-table table`).evaluate(({ rows }, columns) => {
    const [head, ...body] = [...rows].map((row) => [...row.cells].map((cell) => cell.textContent.trim()));
    return body.map((row) => columns.map((column) => row[head.indexOf(column)]));
  }, columns);

const shown = (value) => value?.toLocaleString("en") ?? "–";

function size(bytes) {
  const power = Math.floor(Math.log2(bytes || 1) / 10);
  const tenths = { minimumFractionDigits: 1, maximumFractionDigits: 1, roundingMode: "halfEven", useGrouping: false };
  return power === 0 ? `${bytes} B` : `${(bytes / 1024 ** power).toLocaleString("en", tenths)} ${" KMG"[power]}iB`;
}

const subscriptions = (...topic) => cli("subscription", "list", ...topic).filter((s) => !s.subscription.includes(".redrive."));

// Path, table, columns, and the same rows from the CLI.
const VIEWS = [
  ["/topics", "topic", ["Topic", "Partitions", "On bookies", "Offloaded", "Lag"], () =>
    cli("topic", "list").map((t) => [t.name, t.partitions, ...[t.bookie_bytes, t.bucket_bytes].map((n) => (n ? size(n) : null)), t.lag])],
  ["/costs", "topic", ["Topic", "Disks, all replicas", "Bucket, compressed"], () =>
    cli("cluster", "bill").filter((t) => /^[a-z]/.test(t.topic ?? "")).map((t) => [t.topic, size(t.disk_bytes), size(t.bucket_bytes)])],
  ["/groups", "group", ["Group", "Lag", "Members"], () => cli("group", "list").map((g) => [g.group, g.lag, g.members])],
  ["/group?name=billing", "partition", ["Lag", "Committed offset", "End offset"], () =>
    cli("group", "describe", "billing")[0].partitions.map((p) => [p.lag, p.offset, p.high_watermark])],
  ["/subscriptions", "subscription", ["Subscription", "Backlog", "In flight"], () =>
    subscriptions().map((s) => [`${s.topic}/${s.subscription}`, s.backlog, s.in_flight])],
  ["/subscription?topic=orders&name=shipping", "partition", ["Partition", "State", "Backlog", "Waiting"], () =>
    cli("subscription", "describe", "orders/shipping")[0].partitions.map((p) => [p.partition, p.reason, p.backlog, p.waiting])],
  ["/topics/orders/consumers", "consumer", ["Name", "Lag"], () =>
    [["billing", cli("group", "describe", "billing")[0].lag], ...subscriptions("orders").map((s) => [s.subscription, s.backlog])]],
  ["/nodes", "gateway", ["Name", "Partitions"], () => cli("cluster", "status")[0].gateways.map((g) => [g.name, g.partitions])],
];

export async function compareWithCli(page, url) {
  for (const [path, id, columns, fromCli] of VIEWS) {
    // The console caches lists for a few seconds.
    for (const deadline = Date.now() + 60_000; ; await page.waitForTimeout(500)) {
      await page.goto(url + path);
      const actual = (await rows(page, id, columns)).filter(([name]) => !name.startsWith("(")).sort();
      const expected = fromCli().map((row) => row.map(shown)).sort();
      if (JSON.stringify(actual) === JSON.stringify(expected)) break;
      assert.ok(Date.now() < deadline, `${path} shows ${actual.join("; ")}, and the CLI ${expected.join("; ")}`);
    }
  }
}
