// Runs a test in a new tab of the shared Chromium, and fails it on anything that the console must never do.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";

import { plainCluster, secureCluster } from "./cluster.js";
import { load, web } from "./tools.js";
import { DEADLINE_MS } from "./wait.js";

const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--no-pings",
  "--no-proxy-server",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
  "--ignore-certificate-errors",
];
const WCAG_AA = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
/** The rules whose result depends on the theme. */
const COLOR_RULES = ["color-contrast", "link-in-text-block"];

/** The URLs that have passed axe. */
export const checkedViews = new Set();
let browser;
let checks = 0;

/** Prefers the headless shell, which builds no browser window for each test. */
function launch() {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium-headless-shell || command -v chromium"], { encoding: "utf8" }).trim();
  return load("playwright-core").chromium.launch({ executablePath, args: FLAGS });
}

export async function closeBrowser() {
  await (await browser)?.close();
}

/** Defines a test. With `{ secure: true }` before `body`, it gets the TLS cluster, and must sign in. */
export function browserTest(name, ...rest) {
  const [body, { secure } = {}] = rest.reverse();
  test(name, async () => {
    const [chromium, cluster] = await Promise.all([(browser ??= launch()), secure ? secureCluster() : plainCluster()]);
    const page = await chromium.newPage({ viewport: { width: 1360, height: 860 }, reducedMotion: "reduce" });
    page.setDefaultTimeout(DEADLINE_MS);
    await watch(page, cluster);
    if (process.env.SHOAL_CONSOLE_TREE) await page.route(/\/(page\.(js|css)|console\/.*)$/, fromTree);
    const open = async (url, base = cluster.url) => {
      await page.goto(`${base}/${url}`);
      await loaded(page);
    };
    const checkViews = async (...urls) => {
      if (urls.length === 0) await checkAccessibility(page);
      for (const url of urls) {
        await open(url);
        await checkAccessibility(page);
      }
    };
    try {
      await body({ page, cluster, open, checkViews });
    } catch (error) {
      const shown = await page.locator("body").innerText({ timeout: 5000 }).catch(String);
      cluster.faults.add(`${error.stack}\n${page.url()} shows:\n${shown.slice(0, 3000)}`);
    }
    await page.close();
    cluster.assertConforms();
  });
}

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });

/** Presses a dialog's button and waits until the dialog has closed, because the page has buttons of the same name. */
export async function submit(dialog, name) {
  await button(dialog, name).click();
  await dialog.waitFor({ state: "hidden" });
}

export async function signIn(page, token) {
  await page.getByLabel("API token").fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
}

function fromTree(route) {
  const path = web + new URL(route.request().url()).pathname;
  return existsSync(path) ? route.fulfill({ path }) : route.fallback();
}

async function watch(page, cluster) {
  page.on("pageerror", (error) => cluster.faults.add(`script error: ${error.stack}`));
  page.on("console", (message) => {
    // Chromium logs each refused or unanswered request. The console handles those of the API.
    const isHandled = message.text().startsWith("Failed to load resource") && message.location().url.includes("/shoal/v1/");
    // A master that is starting does not know the other masters yet, so it refuses their pages.
    const isEarlyProbe = /^Access to fetch at '[^']*\/shoal\/v1\/leader.* CORS/.test(message.text());
    if (message.type() === "error" && !isHandled && !isEarlyProbe) cluster.faults.add(`browser error: ${message.text()} ${message.location().url}`);
  });
  await page.exposeFunction("recordResponse", (response) => {
    const { method, url, status, text } = response;
    if (status === 403 || status === 500) cluster.faults.add(`${method} ${url} returned ${status}: ${text}`);
    cluster.record(response);
  });
  await page.addInitScript(instrument);
}

/** Runs in the page. Playwright cannot read a response that is still streaming, so this reports them all. */
function instrument() {
  addEventListener("securitypolicyviolation", (event) => {
    console.error(`the policy's ${event.violatedDirective} blocked ${event.blockedURI} in ${event.sourceFile}`);
  });
  const observe = async (method, response) => {
    const { url, status, headers, body } = response;
    const contentType = headers.get("content-type");
    const record = (text) => window.recordResponse({ method, url, status, contentType, text });
    if (!body || contentType?.startsWith("application/json")) return record(await response.text());
    let rest = "";
    await record(rest);
    for await (const piece of body.pipeThrough(new TextDecoderStream())) {
      const text = rest + piece;
      rest = text.slice(text.lastIndexOf("\n") + 1);
      await record(text);
    }
  };
  const original = fetch;
  window.fetch = async (url, options) => {
    const response = await original(url, options);
    // The console aborts streams, and the tests kill masters.
    const rethrow = (error) => ["AbortError", "TimeoutError", "TypeError"].includes(error.name) || reportError(error);
    observe(options?.method ?? "GET", response.clone()).catch(rethrow);
    return response;
  };
}

async function loaded(page) {
  await page.locator("h1").waitFor();
  // A view renders in the frame after a change of the URL.
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  await page.locator(".loading").first().waitFor({ state: "detached" });
}

async function checkAccessibility(page) {
  if (await page.evaluate(() => window.axe === undefined)) await page.evaluate(readFileSync(load.resolve("axe-core/axe.min.js"), "utf8"));
  const found = [];
  const [theme, other] = checks++ % 2 === 0 ? ["light", "dark"] : ["dark", "light"];
  const passes = [[theme, WCAG_AA]];
  if (process.env.SHOAL_TEST_LONG === "1") passes.push([other, COLOR_RULES]);
  for (const [colorScheme, runOnly] of passes) {
    await page.emulateMedia({ colorScheme });
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor({ state: "attached" });
    const violations = await page.evaluate(async (runOnly) => {
      for (const animation of document.getAnimations()) if (animation instanceof CSSTransition) animation.finish();
      // Preloading would violate the content security policy.
      return (await window.axe.run({ runOnly, preload: false, resultTypes: ["violations"] })).violations;
    }, runOnly);
    for (const { id, nodes } of violations) {
      found.push(...nodes.slice(0, 3).map(({ target, failureSummary }) => `${colorScheme}: ${id} at ${target}: ${failureSummary}`));
    }
  }
  const [shots, view] = [process.env.SHOAL_CONSOLE_SHOTS, new URL(page.url()).hash.replace(/\W+/g, "-")];
  // Hiding the caret may inject a style, which the content security policy forbids.
  if (shots) await page.screenshot({ path: `${shots}/${checks}${view}.png`, caret: "initial" });
  assert(found.length === 0, `axe found violations on ${page.url()}:\n${found.join("\n")}`);
  checkedViews.add(new URL(page.url()).hash);
}
