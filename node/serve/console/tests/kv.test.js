// The browser of the coordination store.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";
import { MARKUP } from "./harness/workloads.js";

browserTest("a value is found through its parents, and stays text", async ({ page, cluster, open, checkViews }) => {
  await cluster.post("kv/put", { path: "/browsed/a & b", value: { text: MARKUP } });
  await open("#/kv");
  await page.getByRole("link", { name: "browsed" }).click();
  await page.getByRole("link", { name: "a & b" }).click();
  assert.equal(await page.locator(".kv-value").innerText(), MARKUP);
  await page.getByRole("row", { name: /world:anyone.*read, write, create, delete, admin/ }).waitFor();
  await checkViews();
});
