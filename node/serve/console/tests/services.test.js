// Services: the editor, a failed update, and its rollback.
import assert from "node:assert/strict";

import { browserTest } from "./harness/browser.js";
import { MARKUP } from "./harness/workloads.js";

const WORKING = "echo serving; exec sleep 3600";
const spec = (command) => `[service."edited/web"]
command = "${command}"
cpus = 0.01
memory = "32MiB"
health = { command = "true", interval = "1s" }
update = { on_failure = "pause", max_failures = 0, watch = "1s" }
`;

browserTest("a service is deployed from the editor, and its failed update is rolled back", async ({ page, cluster, open, checkViews }) => {
  const editor = page.getByRole("textbox", { name: "Definition in TOML" });
  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  const dialog = page.getByRole("dialog");
  const until = (condition) => cluster.until("services/edited%2Fweb", condition);

  await open("#/deploy");
  const misspelled = spec(WORKING).replace("cpus", "cpu");
  await editor.fill(misspelled);
  await button("Line 3").waitFor();
  assert(await button("Apply").isDisabled());
  await page.reload();
  await button("Line 3").waitFor();
  assert.equal(await editor.inputValue(), misspelled);
  await checkViews();

  await editor.fill(spec(WORKING));
  await page.getByText("Starts 1 instance").waitFor();
  await button("Apply").click();
  await page.getByRole("table", { name: "Instances" }).getByText("healthy", { exact: true }).waitFor();
  await page.getByRole("table", { name: "Instances" }).getByRole("link", { name: "Logs" }).click();
  await page.getByText("serving", { exact: true }).waitFor();
  await page.goBack();
  await until(({ rollout }) => rollout.state === "succeeded");

  await page.getByRole("link", { name: "Edit", exact: true }).click();
  await page.getByText("No changes", { exact: true }).waitFor();
  await editor.fill(spec("exit 3"));
  await page.getByText("Replaces 1 instance").waitFor();
  assert.deepEqual(await page.locator(".diff :is(del, ins)").allTextContents(), [`−command = "${WORKING}"\n`, '+command = "exit 3"\n']);
  await button("Apply").click();
  await button("Resume").waitFor();
  await page.getByRole("table", { name: "Recent failures" }).waitFor();

  await button("Roll back").click();
  await dialog.locator("ins", { hasText: WORKING }).waitFor();
  await checkViews();
  await button("Roll back", dialog).click();
  const restored = await until(({ version, rollout }) => version === 3 && rollout.state === "succeeded");
  assert.equal(restored.command, WORKING);
  await checkViews("#/services/edited%2Fweb?tab=versions");

  await button("Stop").click();
  await button("Stop", dialog).click();
  await page.getByRole("heading", { level: 1, name: "Services" }).waitFor();
  await cluster.until("services?q=edited", ({ total }) => total === 0);
});

browserTest("stopping a service needs consent if it opens a protected route", async ({ page, cluster, open, checkViews }) => {
  const routed = (port) => ({ command: WORKING, instances: 0, ports: { http: port } });
  const admin = routed({ hostnames: ["routed.test/admin"], http: { allow: ["10.0.0.0/8"] } });
  await cluster.post("apply", { service: { "routed/web": routed({ hostnames: ["routed.test"] }), "routed/admin": admin } });
  await open("#/services/routed%2Fadmin");
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("alert").getByText("in place of /routed/admin").waitFor();
  await checkViews();
  await dialog.getByRole("checkbox", { name: "Accept route_unprotected:/routed/admin" }).check();
  await dialog.locator(".consequences[aria-busy=false] .notice.warning").getByText("in place of /routed/admin").waitFor();
  await dialog.getByRole("button", { name: "Stop", exact: true }).click();
  await cluster.until("services?q=/routed/admin", ({ total }) => total === 0);
  await cluster.post("groups/routed/stop", { force: true });
});

browserTest("the editor plans a Compose file and shows its warnings", async ({ page, open, checkViews }) => {
  await open("#/deploy");
  const editor = page.getByRole("textbox", { name: "Definition in TOML" });
  await editor.fill("name: pasted\nservices:\n  web:\n    image: 127.0.0.1:1/web:1\n    scale: 2\n    cpu_shares: 5\n");
  await page.getByText("Starts 2 instances").waitFor();
  await page.getByText(/cpu_shares.*ignored/).first().waitFor();
  await checkViews();
  await editor.fill("");
});

browserTest("a volume gets a snapshot, moves and is restored", async ({ page, cluster, open, checkViews }) => {
  const db = { command: WORKING, cpus: 0.01, memory: "32MiB", volumes: [{ path: "data", size: "16MiB" }] };
  const { deployment } = await cluster.post("apply", { service: { moved: db } });
  await cluster.until(`deployments/${deployment}`, ({ state }) => state !== "running");
  await open("#/services/moved?tab=volumes");
  await page.getByRole("button", { name: "Take snapshot" }).click();
  const { snapshots } = await cluster.until("volumes/snapshots?name=moved", (list) => list.snapshots.length > 0);
  await page.getByRole("button", { name: "Move", exact: true }).click();
  await page.getByLabel("Target agent").fill(snapshots[0].agent);
  await page.getByLabel("Target agent").press("Enter");
  await page.getByRole("table", { name: "Moves and restores" }).getByText("done").waitFor();
  await page.getByRole("table", { name: "Snapshots" }).getByText(snapshots[0].id).waitFor();
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await page.getByRole("dialog").getByText("This discards the writes to /moved #0").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  const restored = page.getByRole("table", { name: "Moves and restores" }).getByRole("row", { name: `snapshot ${snapshots[0].id}` });
  await restored.getByText("done").waitFor();
  await checkViews();
  await cluster.post("services/moved/stop", { force: true });
});

browserTest("a project shows its services, named volumes and merged logs", async ({ page, cluster, open, checkViews }) => {
  const small = { cpus: 0.01, memory: "32MiB" };
  const store = { ...small, command: WORKING, volumes: [{ path: "pages", source: "pages" }] };
  const app = { ...small, command: 'echo "$TEXT" >&2; exec sleep 3600', env: { TEXT: MARKUP } };
  const volume = page.getByRole("table", { name: "Named volumes" }).getByText("/wiki/pages");
  const log = page.getByRole("log");

  await cluster.post("apply", { service: { "wiki/store": store } });
  await open("#/services/wiki%2Fstore?tab=volumes");
  await volume.waitFor();
  await open("#/projects/wiki?tab=logs");
  await log.getByText("serving").waitFor();
  // The later line comes from the service whose name sorts first.
  await cluster.post("apply", { service: { "wiki/app": app } });
  await log.getByText(MARKUP).waitFor();
  assert.match(await log.textContent(), /:\d\d wiki\/store:0 \| serving\n.*:\d\d wiki\/app:0 \| <img/s);
  await checkViews();
  await page.getByRole("searchbox", { name: "Search the logs" }).fill("SERVING");
  await log.locator("mark").waitFor();
  assert.equal(await log.getByText(MARKUP).count(), 0);

  await open("#/services?q=wiki");
  await page.getByRole("link", { name: "wiki", exact: true }).first().click();
  await volume.waitFor();
  await page.getByRole("table", { name: "Services" }).getByRole("link", { name: "/wiki/app" }).waitFor();
  await checkViews();
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop", exact: true }).click();
  await cluster.until("services?q=/wiki/", ({ services }) => services.length === 0);
});
