// What all views share: text that looks like markup, the keyboard search, and a node without a console.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";
import { MARKUP, workloads } from "./harness/workloads.js";

browserTest("names, labels and logs with markup stay text", async ({ page, open }) => {
  const { task, runTask } = await workloads();
  const assertIsText = async (scope) => {
    await page.locator(scope).getByText(MARKUP).first().waitFor();
    assert.equal(await page.locator('img[src="x"]').count(), 0);
    assert.notEqual(await page.title(), "owned");
  };
  const [web, run] = [task, runTask].map((id) => `#/tasks/${encodeURIComponent(id)}`);
  for (const url of ["#/tasks?q=onerror", run, `${web}?tab=logs`, "#/services/sample%2Fweb"]) {
    await open(url);
    await assertIsText("main");
  }
  await page.keyboard.press("/");
  await page.getByRole("combobox", { name: "Search" }).fill("onerror");
  await assertIsText("dialog");
});

browserTest("the keyboard finds and opens a job", async ({ page, open, checkViews }) => {
  await workloads();
  await open("#/");
  const button = page.getByRole("button", { name: "Search" });
  await button.focus();
  await page.keyboard.press("Control+k");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert(await button.evaluate((element) => element === document.activeElement), "the focus returns");

  await page.keyboard.press("/");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type("sample-");
  await page.getByRole("option", { name: "sample-extract job" }).waitFor();
  await checkViews();
  const wanted = (await page.getByRole("dialog").getByRole("option").allTextContents()).indexOf("sample-loadjob");
  for (let step = 0; step < wanted; step++) {
    await page.keyboard.press("ArrowDown");
    await page.locator(`#hit-${step + 1}[aria-selected=true]`).waitFor();
  }
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { level: 1, name: "sample-load" }).waitFor();
  assert.equal(new URL(page.url()).hash, "#/jobs/sample-load");
});

browserTest("the overview links a problem to its cause", async ({ page, open }) => {
  await workloads();
  await open("#/?problems=all");
  await page.locator(".problems").getByRole("link", { name: "sample/broken" }).first().click();
  await page.getByRole("heading", { level: 1, name: "sample/broken" }).waitFor();
});

browserTest("problems without a listed cause stay apart, as those of an older master do", async ({ page, open }) => {
  const problems = [{ id: "effect", cause: "root" }, {}, {}, { id: "a", cause: "hidden" }, { id: "b", cause: "hidden" }, { id: "root", cause: "root" }];
  await open("#/");
  const groups = await page.evaluate(async (all) => (await import("/console/ui/problems.js")).byCause(all), problems);
  assert.deepEqual(groups.map((group) => group.map(({ id }) => id).join()), ["root,effect", "", "", "a", "b"]);
});

browserTest("a node that is not a master links to one that is", async ({ page, cluster, open, checkViews }) => {
  await open("#/jobs", cluster.nodes.agent1);
  await page.getByRole("alert").getByText("not a master").waitFor();
  const link = page.getByRole("link", { name: "master1" });
  await link.waitFor();
  await checkViews();
  await link.click();
  await page.getByRole("heading", { level: 1, name: "Jobs" }).waitFor();
  assert.equal(page.url(), `${cluster.url}/#/jobs`);
});
