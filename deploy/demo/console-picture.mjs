// Draws a page of a running console as an SVG file, from the boxes and text that the browser lays out.
//
//     cp deploy/demo/console-picture.mjs target/console-test      # deploy/test/console installs playwright-core there
//     node target/console-test/console-picture.mjs http://127.0.0.1:8084/ /usr/bin/chromium > deploy/docs/console.svg
//
// Open the page once a minute earlier, so that its charts have samples.
import { chromium } from "playwright-core";

const [url, executablePath] = process.argv.slice(2);
const WIDTH = 1280;

// Runs in the page.
async function draw(width) {
  const images = new Map();
  for (const image of document.images) images.set(image, await (await fetch(image.src)).text());
  const round = (value) => Math.round(value * 10) / 10;
  const escape = (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll('"', "&quot;");
  const tag = (name, attributes, content = "") => {
    const list = Object.entries(attributes).map(([key, value]) => ` ${key}="${typeof value === "number" ? round(value) : escape(value)}"`);
    return `<${name}${list.join("")}>${content}</${name}>\n`;
  };
  const visible = (color) => color !== "rgba(0, 0, 0, 0)";

  function box({ x, y, width, height }, style) {
    const sides = { Top: [x, y, width, 0], Right: [x + width, y, 0, height], Bottom: [x, y + height, width, 0], Left: [x, y, 0, height] };
    const borders = Object.keys(sides).filter((side) => parseFloat(style[`border${side}Width`]) > 0);
    const stroke = (side) => ({ stroke: style[`border${side}Color`], "stroke-width": parseFloat(style[`border${side}Width`]) });
    const rx = Math.min(parseFloat(style.borderTopLeftRadius), height / 2);
    const fill = visible(style.backgroundColor) ? style.backgroundColor : "none";
    if (borders.length === 4) return tag("rect", { x, y, width, height, rx, fill, ...stroke("Bottom") });
    const line = ([x1, y1, dx, dy]) => ({ x1, y1, x2: x1 + dx, y2: y1 + dy });
    const lines = borders.map((side) => tag("line", { ...line(sides[side]), ...stroke(side) })).join("");
    return (fill === "none" ? "" : tag("rect", { x, y, width, height, rx, fill })) + lines;
  }

  // One element per line. Its length is fixed, so that the layout holds with the viewer's fonts.
  function text(node, style) {
    const lines = new Map();
    for (const word of node.data.matchAll(/\S+/g)) {
      const range = new Range();
      range.setStart(node, word.index);
      range.setEnd(node, word.index + word[0].length);
      const rect = range.getBoundingClientRect();
      const line = lines.get(rect.bottom) ?? { first: rect, words: [] };
      lines.set(rect.bottom, { ...line, right: rect.right, words: [...line.words, word[0]] });
    }
    const font = { "font-size": parseFloat(style.fontSize), "font-weight": style.fontWeight, fill: style.color };
    if (style.fontFamily.includes("mono")) font["font-family"] = "monospace";
    const place = ({ first, right }) => ({ x: first.x, y: first.bottom - first.height * 0.21, textLength: right - first.x });
    return [...lines.values()].map((line) => tag("text", { ...place(line), ...font }, escape(line.words.join(" ")))).join("");
  }

  // An inline drawing is copied, with the styles that the style sheet gives it.
  function drawing(element, { x, y, width, height }) {
    const copy = element.cloneNode(true);
    const copies = [copy, ...copy.querySelectorAll("*")];
    [element, ...element.querySelectorAll("*")].forEach((original, index) => {
      const style = getComputedStyle(original);
      for (const name of ["fill", "stroke", "stroke-width", "stroke-dasharray", "stroke-linecap", "opacity", "vector-effect", "overflow"]) {
        copies[index].setAttribute(name, style.getPropertyValue(name));
      }
      copies[index].removeAttribute("class");
    });
    for (const [name, value] of Object.entries({ x, y, width, height })) copy.setAttribute(name, round(value));
    return `${new XMLSerializer().serializeToString(copy)}\n`;
  }

  function walk(element) {
    const [rect, style] = [element.getBoundingClientRect(), getComputedStyle(element)];
    const hidden = style.display !== "contents" && (rect.width <= 1 || rect.bottom <= 0 || rect.right <= 0);
    if (hidden || style.visibility === "hidden" || element.matches("details:not([open]) > :not(summary)")) return "";
    if (element instanceof SVGSVGElement) return drawing(element, rect);
    if (element instanceof HTMLImageElement) {
      const href = `data:image/svg+xml,${encodeURIComponent(images.get(element))}`;
      return tag("image", { x: rect.x, y: rect.y, width: rect.width, height: rect.height, href });
    }
    const child = (node) => (node instanceof Element ? walk(node) : node instanceof Text ? text(node, style) : "");
    return box(rect, style) + [...element.childNodes].map(child).join("");
  }

  const height = Math.ceil(document.querySelector("main").getBoundingClientRect().bottom) + 20;
  const fill = [document.body, document.documentElement].map((root) => getComputedStyle(root).backgroundColor).find(visible) ?? "white";
  const root = { xmlns: "http://www.w3.org/2000/svg", viewBox: `0 0 ${width} ${height}`, "font-family": "system-ui, sans-serif" };
  return tag("svg", root, `\n${tag("rect", { width, height, fill })}${walk(document.body)}`);
}

const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-background-networking", "--disable-component-update"] });
const page = await browser.newPage({ viewport: { width: WIDTH, height: 400 }, colorScheme: "light", reducedMotion: "reduce" });
await page.goto(url, { timeout: 120_000 });
// The sidebar is as high as the window.
const height = await page.evaluate(() => Math.ceil(document.querySelector("main").getBoundingClientRect().bottom) + 20);
await page.setViewportSize({ width: WIDTH, height });
process.stdout.write(await page.evaluate(draw, WIDTH));
await browser.close();
