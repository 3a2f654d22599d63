// Services: the editor, a failed update, and its rollback.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";

const spec = (command) => `[service."edited/web"]
command = "${command}"
cpus = 0.01
memory = "32MiB"
health = { command = "true", interval = "1s" }
update = { on_failure = "pause", max_failures = 0 }
`;

browserTest("a service is deployed from the editor, and its failed update is rolled back", async ({ page, cluster, open, checkViews }) => {
  const editor = page.getByRole("textbox", { name: "Definition in TOML" });
  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  const dialog = page.getByRole("dialog");
  const until = (condition) => cluster.until("services/edited%2Fweb", condition);

  await open("#/deploy");
  const misspelled = spec("sleep 3600").replace("cpus", "cpu");
  await editor.fill(misspelled);
  await button("Line 3").waitFor();
  assert(await button("Apply").isDisabled());
  await page.reload();
  await button("Line 3").waitFor();
  assert.equal(await editor.inputValue(), misspelled);
  await checkViews();

  await editor.fill(spec("sleep 3600"));
  await page.getByText("Starts 1 instance").waitFor();
  await button("Apply").click();
  await page.getByRole("table", { name: "Instances" }).getByText("healthy", { exact: true }).waitFor();
  await until(({ rollout }) => rollout.state === "succeeded");

  await page.getByRole("link", { name: "Edit", exact: true }).click();
  await page.getByText("No changes").waitFor();
  await editor.fill(spec("exit 3"));
  await page.getByText("Replaces 1 instance").waitFor();
  assert.deepEqual(await page.locator(".diff :is(del, ins)").allTextContents(), ['−command = "sleep 3600"\n', '+command = "exit 3"\n']);
  await button("Apply").click();
  await button("Resume").waitFor();
  await page.getByRole("table", { name: "Recent failures" }).waitFor();

  await button("Roll back").click();
  await dialog.locator("ins", { hasText: "sleep 3600" }).waitFor();
  await checkViews();
  await button("Roll back", dialog).click();
  const restored = await until(({ version, rollout }) => version === 3 && rollout.state === "succeeded");
  assert.equal(restored.command, "sleep 3600");
  await checkViews("#/services/edited%2Fweb?tab=versions");

  await button("Stop").click();
  await button("Stop", dialog).click();
  await page.getByRole("heading", { level: 1, name: "Services" }).waitFor();
  await cluster.until("services?q=edited", ({ total }) => total === 0);
});
