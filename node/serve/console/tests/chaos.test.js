// Chaos: active faults, halting them, the reports of experiments, and the permission.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";
import { MARKUP, REPORT } from "./harness/workloads.js";

const SERVICE = { command: "exec sleep 3600", cpus: 0.01, memory: "32MiB" };

/** Deploys a service of one instance, and pauses it with a fault of the same name. */
async function pause(cluster, name) {
  await cluster.post("apply", { service: { [name]: SERVICE } });
  await cluster.until(`chaos/health/${name}`, ({ steady }) => steady);
  const body = { action: "pause", target: "tasks", service: name, duration: "5m" };
  const { status, text } = await cluster.request("PUT", `chaos/faults/${name}`, { body });
  assert.equal(status, 201, text);
}

browserTest("faults are shown and halted", async ({ page, cluster, open, checkViews }) => {
  const faults = page.getByRole("table", { name: "Active faults" });
  const row = (name) => faults.getByRole("row", { name });
  await checkViews("#/chaos");
  await page.getByText("No active faults").waitFor();
  for (const name of ["paused-a", "paused-b"]) await pause(cluster, name);
  await row("paused-b").getByRole("link", { name: /^paused-b …/ }).waitFor();
  assert.match(await row("paused-a").innerText(), /pause tasks.* on agent\d.*[45] min/s);
  await checkViews();

  await row("paused-a").getByRole("button", { name: "Halt" }).click();
  await row("paused-a").waitFor({ state: "detached" });
  assert.deepEqual((await cluster.get("chaos/faults")).faults.map(({ name }) => name), ["paused-b"]);

  await open("#/");
  await page.getByRole("heading", { name: "1 active fault" }).waitFor();
  await checkViews();
  // The next halt misses a node.
  const json = { faults: ["paused-b"], unreached: ["agent2"] };
  await page.route("**/chaos/halt", (route) => route.fulfill({ json }), { times: 1 });
  await page.getByRole("button", { name: "Halt all" }).click();
  await page.getByRole("alert").getByText("The halt did not reach agent2").waitFor();
  await page.getByRole("button", { name: "Halt all" }).click();
  await faults.waitFor({ state: "detached" });
  assert.deepEqual((await cluster.get("chaos/faults")).faults, []);
  for (const name of ["paused-a", "paused-b"]) await cluster.post(`services/${name}/stop`, { force: true });
});

browserTest("the report of an experiment is listed and shown", async ({ page, cluster, open, checkViews }) => {
  await open("#/chaos");
  await cluster.post("chaos/reports", { ...REPORT, title: "lose-rack: shop" });
  await page.getByRole("row", { name: /lose-rack: shop.*violated 99.99% 12 s/ }).getByRole("link").click();
  await page.getByRole("heading", { level: 1, name: "lose-rack: shop" }).waitFor();
  await page.getByRole("table", { name: "Probes" }).getByRole("row", { name: /invariants held 100% 0 s/ }).waitFor();
  await page.getByRole("table", { name: "Timeline" }).getByText(MARKUP).waitFor();
  await checkViews();
});

browserTest("only a token with the chaos permission is offered a halt", { secure: true }, async ({ page, cluster, open }) => {
  await pause(cluster, "paused");
  await open("#/chaos");
  for (const isAllowed of [false, true]) {
    const { token } = await cluster.post("tokens/create", { name: `chaos-${isAllowed}`, role: "viewer", allow_chaos: isAllowed });
    await page.getByLabel("API token").fill(token);
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByRole("row", { name: /^paused.*token:/ }).waitFor();
    assert.deepEqual(await page.getByRole("button", { name: "Halt" }).allTextContents(), isAllowed ? ["Halt all", "Halt"] : []);
    if (!isAllowed) await page.getByRole("button", { name: "Sign out" }).click();
  }
  await page.getByRole("button", { name: "Halt all" }).click();
  await page.getByText("No active faults").waitFor();
  await cluster.post("services/paused/stop", { force: true });
});
