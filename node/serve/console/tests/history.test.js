// The plots of the usage history, on the pages of an agent and of a service.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";
import { until } from "./harness/wait.js";

const plot = (page, title) => page.getByRole("img", { name: `History: ${title}`, exact: true });

browserTest("the past usage of a service and of its agent is plotted", async ({ page, cluster, open, checkViews }) => {
  await cluster.post("apply", { service: { "history-web": { command: "exec sleep 3600", cpus: 0.01, memory: "32MiB" } } });
  const { agents: [agent] } = await cluster.until("services/history-web/usage-history", ({ tasks }) => tasks.includes(1));

  await open("#/services/history-web");
  await page.getByRole("link", { name: "Usage", exact: true }).click();
  await page.getByText("Each point covers 10 min.").waitFor();
  await page.getByLabel("Period", { exact: true }).selectOption("Last 7 days");
  await page.getByText("Each point covers 1 h.").waitFor();
  await until("the legend shows the newest step", async () => /Running:?\s*1$/.test((await plot(page, "Tasks").innerText()).trim()));
  await checkViews();

  await open(`#/agents/${agent}`);
  await page.getByLabel("Period", { exact: true }).selectOption("Last 1 hour");
  await page.getByText("Each point covers 1 min.").waitFor();
  await page.getByRole("table", { name: "Services in this period" }).getByRole("link", { name: "/history-web" }).waitFor();
  assert.match(await plot(page, "Memory").innerText(), /Total:?\s*[\d.]+ [GT]iB/);
  await plot(page, "Network traffic per second").scrollIntoViewIfNeeded();
  await checkViews();
  await cluster.post("services/history-web/stop");
});
