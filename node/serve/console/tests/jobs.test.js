// Jobs: running one, its logs, a rerun, the timeline, the dependency graph, and removal.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";

const SMALL = { cpus: 0.01, memory: "32MiB", disk: "1MiB" };
const JOBS = {
  "report-sales": { ...SMALL, command: 'echo "report for $PARAM_REGION"', schedule: "0 3 1 1 *", parameters: { region: "north" } },
  "report-mail": { ...SMALL, command: "true", depends_on: ["report-sales"] },
};
const RUNS = "jobs/report-sales/runs";

browserTest("a job is run, rerun, disabled and removed", async ({ page, cluster, open, checkViews }) => {
  const confirm = async (name) => {
    await page.getByRole("button", { name }).first().click();
    await page.getByRole("dialog").getByRole("button", { name }).click();
    await page.getByRole("dialog").waitFor({ state: "hidden" });
  };
  await cluster.post("apply", { job: JOBS });
  await open("#/jobs?q=report");
  await page.getByRole("link", { name: "report-sales" }).click();
  await page.getByRole("button", { name: "Run now" }).click();
  await page.getByLabel("region").fill("south");
  await page.getByRole("dialog").getByRole("button", { name: "Run now" }).click();
  const runs = page.getByRole("table", { name: "Runs" });
  await runs.getByText("succeeded").waitFor();
  await checkViews();

  await runs.getByRole("link", { name: "Logs" }).click();
  await page.getByText("report for south").waitFor();
  await checkViews();
  await confirm("Rerun");
  const history = await cluster.until(RUNS, ({ successes }) => successes === 2);
  assert.equal(history.runs[1].due, history.runs[0].due);
  await page.getByRole("combobox", { name: "Run", exact: true }).selectOption("");
  await page.getByText("report for north").waitFor();

  await page.getByRole("button", { name: "Disable" }).click();
  await page.getByRole("button", { name: "Enable" }).waitFor();
  await checkViews("#/jobs?q=report&state=disabled");
  assert.equal(await page.getByRole("link", { name: /^succeeded/ }).count(), 2);
  assert.equal(await page.getByRole("link", { name: "report-mail" }).count(), 0);

  await checkViews("#/jobs?tab=dependencies&q=report");
  await page.getByRole("link", { name: "report-mail: succeeded" }).click();
  await confirm("Remove");
  await page.getByRole("heading", { level: 1, name: "Jobs" }).waitFor();
  assert.deepEqual((await cluster.get("jobs?q=report")).jobs.map(({ name }) => name), ["report-sales"]);
});
