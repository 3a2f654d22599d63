// Every route of the console passes axe. This file runs last, and skips what other tests have checked.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";

import { browserTest, checkedViews } from "./harness/browser.js";
import { web } from "./harness/tools.js";
import { REPORT, workloads } from "./harness/workloads.js";

async function routesOf(page) {
  const areas = readdirSync(`${web}/console/views`).filter((name) => !name.includes("."));
  const pathsOf = async (area) => (await import(`/console/views/${area}/routes.js`)).routes.map(({ path }) => path);
  return (await Promise.all(areas.map((area) => page.evaluate(pathsOf, area)))).flat();
}

browserTest("every view is accessible", async ({ page, cluster, checkViews }) => {
  const { task } = await workloads();
  const samples = {
    services: "sample/broken",
    projects: "sample",
    jobs: "sample-load",
    tasks: task,
    agents: "agent1",
    sites: "site-1",
    secrets: "missing",
    "site-rollouts": "sample-menu",
    chaos: (await cluster.post("chaos/reports", REPORT)).id,
  };
  await checkViews("#/", "#/no-such-page");
  for (const route of await routesOf(page)) {
    const pattern = new RegExp(`^#/${route.replace(/:\w+/g, "[^/?]+")}(\\?|$)`);
    if ([...checkedViews].some((url) => pattern.test(url))) continue;
    const sample = samples[route.split("/")[0]];
    assert(sample || !route.includes(":"), `no test checks the route ${route}`);
    await checkViews(`#/${route.replace(/:\w+/, encodeURIComponent(sample))}`);
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], route);
  }
});
