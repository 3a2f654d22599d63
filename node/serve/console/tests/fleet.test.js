// The map of agents, cordoning and draining, and a rollout across sites.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";

const SMALL = { command: "sleep 3600", cpus: 0.01, memory: "32MiB" };

browserTest("an agent is found on the map, cordoned and drained", async ({ page, cluster, open, checkViews }) => {
  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  // In the site, so that the drain does not stop the tasks of other tests.
  await cluster.post("apply", { service: { "fleet-till": { ...SMALL, site: "site-1", standby: 1 } } });
  const tasksOf = ({ services }) => services.find(({ service }) => service === "/fleet-till")?.tasks ?? [];
  const isUp = (site) => tasksOf(site).map(({ state }) => state).join() === "healthy,idle";
  const [{ agent }] = tasksOf(await cluster.until("sites/site-1", isUp));

  await open("#/agents");
  await page.getByRole("img", { name: "Map of 5 agents" }).waitFor();
  await page.getByRole("list", { name: "Legend" }).getByText("Idle standby").waitFor();
  const cell = page.locator(".map").getByRole("link", { name: agent });
  await cell.hover();
  assert.match(await page.getByRole("tooltip").innerText(), new RegExp(`^${agent}\\s+Site\\s+site-1\\s+State\\s+ready`));
  await checkViews();
  await cell.click();

  await button("Cordon").click();
  await page.getByText("This agent is cordoned").waitFor();
  const names = async (query) => (await cluster.get(`agents?${query}`)).agents.map(({ name }) => name);
  assert.deepEqual(await names("status=cordoned"), [agent]);
  assert.deepEqual(await names("site=site-1&sort=name&offset=1&limit=1"), ["site-1-b"]);

  await button("Drain").click();
  await checkViews();
  await button("Drain", page.getByRole("dialog")).click();
  await page.getByText("This agent is drained").waitFor();
  const { agent: drained } = await cluster.get(`agents/${agent}`);
  assert.deepEqual([drained.state, drained.tasks, drained.cpus], ["drained", 0, { allocated: 0, total: 4 }]);
  assert(tasksOf(await cluster.get("sites/site-1")).some((task) => task.state === "healthy" && task.agent !== agent));
  await button("Undrain").click();
  await button("Cordon").waitFor();
});

browserTest("a rollout across sites is rolled back", async ({ page, cluster, open }) => {
  // A job counts as updated once it is saved, so its rollout is quick.
  for (const command of ["echo one", "echo two"]) {
    const definition = { ...SMALL, command, schedule: "0 3 1 1 *", sites: { match: "site-*" } };
    const { version } = await cluster.post("apply-sites", { wanted: { kind: "job", name: "fleet-close", definition } });
    await cluster.until("site-rollouts/fleet-close", (rollout) => rollout.version === version && rollout.state === "complete");
  }
  await open("#/site-rollouts");
  await page.getByRole("link", { name: "fleet-close" }).click();
  await page.getByRole("button", { name: "Roll back" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Roll back" }).click();
  await page.getByText("Rollout of version 3 of this job, which restores version 1").waitFor();
  await cluster.post("site-rollouts/fleet-close/remove");
});

browserTest("the wait for many agents has a banner that ends it", async ({ page, cluster, open, checkViews }) => {
  const message = "Shoal is waiting for 30 agents";
  const wait = { severity: "error", kind: "agents", condition: "agent_removal_paused", message, next: "", object: null, objects: [], id: "w", cause: "w" };
  const json = { ...(await cluster.get("overview")), problems: [wait], problem_count: 1, cause_count: 1 };
  await page.route("**/shoal/v1/overview*", (route) => route.fulfill({ json }));
  await open("#/agents");
  await page.getByText(message).waitFor();
  await page.getByRole("button", { name: "End the wait" }).click();
  await page.getByRole("dialog").getByText("No consequences found.").waitFor();
  await checkViews();
  await page.getByRole("dialog").getByRole("button", { name: "End the wait" }).click();
  await page.getByText("The wait has ended").waitFor();
});
