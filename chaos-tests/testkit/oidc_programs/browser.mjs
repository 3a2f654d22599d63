// One tab of headless Chromium for oidc.py. Each line of input is a JSON command, and gets one line of output.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--no-pings",
  "--no-proxy-server",
  "--host-resolver-rules=MAP *.example.test 192.0.2.1, MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE 192.0.2.*",
  "--ignore-certificate-errors",
];
const [tools, executablePath] = process.argv.slice(2);
const { chromium } = createRequire(`${tools}/console/package.json`)("playwright-core");
const browser = await chromium.launch({ executablePath, args: FLAGS });
/** @type {Error[]} */
const errors = [];

async function newPage() {
  const tab = await browser.newPage({ viewport: { width: 1360, height: 860 }, reducedMotion: "reduce" });
  tab.setDefaultTimeout(60_000);
  return tab.on("pageerror", (/** @type {Error} */ error) => errors.push(error));
}

let page = await newPage();
/** @type {Record<string, (...values: string[]) => Promise<unknown>>} */
const commands = {
  async reset() {
    await page.close();
    page = await newPage();
  },
  open: async (url) => void (await page.goto(url)),
  click: (name) => page.getByRole("button", { name }).or(page.getByRole("link", { name })).first().click(),
  fill: (name, value) => page.locator(`input[name=${name}]`).fill(value),
  async read(pattern) {
    await page.locator("body").getByText(new RegExp(pattern, "i")).filter({ visible: true }).first().waitFor();
    return page.locator("body").innerText();
  },
  evaluate: (expression) => page.evaluate(expression),
  screenshot: async (path) => void (await page.screenshot({ path, caret: "initial", fullPage: true })),
};

for await (const line of createInterface(process.stdin)) {
  const [name, ...values] = JSON.parse(line);
  try {
    const value = await commands[name](...values);
    if (errors.length > 0) throw errors.pop();
    console.log(JSON.stringify({ value }));
  } catch (error) {
    const shown = await page.locator("body").innerText({ timeout: 5000 }).catch(String);
    console.log(JSON.stringify({ error: `${error}\n${page.url()} shows:\n${shown}` }));
  }
}
await browser.close();
