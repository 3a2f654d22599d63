// The consequences in the dialogs, the refusal of a second writer, and the loss of an agent.
import assert from "node:assert/strict";

import { browserTest, button, submit } from "./harness/browser.js";
import { until } from "./harness/wait.js";
import { MARKUP } from "./harness/workloads.js";

const SMALL = { command: "exec sleep 3600", cpus: 0.01, memory: "32MiB", update: { watch: "0s" } };
const DATABASE = { ...SMALL, command: "echo 17 >data/PG_VERSION; exec sleep 3600", volumes: [{ path: "data", source: "data" }] };

const consequences = (page) => page.getByRole("region", { name: "Consequences" });

async function settle(cluster, route, body) {
  const { deployment } = await cluster.post(route, body);
  await cluster.until(`deployments/${deployment}`, ({ state }) => state === "succeeded");
}

browserTest("a second writer is refused until it is allowed", async ({ page, cluster, open, checkViews }) => {
  const dialog = page.getByRole("dialog");
  const [allow, instances] = [dialog.getByRole("checkbox", { name: "Allow a second writer" }), dialog.getByRole("spinbutton")];
  // The refusal disappears with the next dry run, which moves the dialog's buttons.
  const confirm = async () => {
    await allow.check();
    await dialog.getByRole("alert").waitFor({ state: "detached" });
    await dialog.locator(".consequences[aria-busy=false]").waitFor();
  };
  const reaches = (count) => cluster.until("status/writers%2Fdb", ({ service }) => service.wanted === count && service.rollout.state === "succeeded");
  const scaleDown = () => settle(cluster, "services/writers%2Fdb/scale", { instances: 1 });
  await settle(cluster, "apply", { service: { "writers/db": DATABASE } });
  await until("the agent reports the database", async () => {
    return (await cluster.request("POST", "dry-run/services/writers%2Fdb/scale", { body: { instances: 2 } })).status === 409;
  });

  await open("#/services/writers%2Fdb");
  await button(page, "Scale").click();
  await consequences(page).getByText("No consequences found").waitFor();
  assert.equal(await allow.count(), 0);
  await instances.fill("2");
  await dialog.getByRole("alert").getByText("PostgreSQL").waitFor();
  await Promise.all([page.waitForResponse(/v1\/services\/.*\/scale$/), button(dialog, "Scale").click()]);
  await checkViews();
  assert.equal(await dialog.getByRole("alert").count(), 1);
  await reaches(1);
  await confirm();
  await consequences(page).locator(".notice.warning").getByText("PostgreSQL").waitFor();
  assert.equal(await dialog.getByRole("alert").count(), 0);
  await submit(dialog, "Scale");
  await reaches(2);
  await scaleDown();

  await page.getByRole("link", { name: "Edit", exact: true }).click();
  const editor = page.getByRole("textbox", { name: "Definition in TOML" });
  const [header, ...keys] = (await editor.inputValue()).split("\n").filter((line) => !line.startsWith("instances"));
  await editor.fill([header, "instances = 2", ...keys].join("\n"));
  await page.getByText("Starts 1 instance").waitFor();
  await button(page, "Apply").click();
  await button(page, "Allow a second writer").click();
  await checkViews();
  await submit(dialog, "Allow a second writer");
  await reaches(2);
  await scaleDown();

  await settle(cluster, "apply?allow_second_writer=true", { service: { "writers/tool": DATABASE } });
  await settle(cluster, "apply?accept=volume_replaced:/writers/tool", { service: { "writers/tool": SMALL } });
  await open("#/services/writers%2Ftool?tab=versions");
  await button(page, "Roll back").click();
  await confirm();
  await submit(dialog, "Roll back");
  await cluster.until("services/writers%2Ftool", ({ version }) => version === 3);
  await cluster.post("groups/writers/stop", { force: true });
});

browserTest("the editor applies a replaced volume only with consent", async ({ page, cluster, open, checkViews }) => {
  await settle(cluster, "apply", { service: { "typo/db": DATABASE } });
  await open("#/services/typo%2Fdb");
  await page.getByRole("link", { name: "Edit", exact: true }).click();
  const editor = page.getByRole("textbox", { name: "Definition in TOML" });
  await editor.fill((await editor.inputValue()).replace('source = "data"', 'source = "other"'));
  await page.getByText("without the data of the volume /typo/data").first().waitFor();
  await button(page, "Apply").click();
  await button(page, "Apply anyway").click();
  assert.equal((await cluster.get("services/typo%2Fdb")).version, 1);
  await checkViews();
  await submit(page.getByRole("dialog"), "Apply anyway");
  await cluster.until("services/typo%2Fdb", ({ version }) => version === 2);
  await cluster.post("groups/typo/stop", { force: true });
});

browserTest("an agent's page and dialogs show what depends on it", async ({ page, cluster, open, checkViews }) => {
  const dialog = page.getByRole("dialog");
  const row = (table, hasText) => page.getByRole("table", { name: table }).getByRole("row").filter({ hasText });
  await settle(cluster, "apply", { service: { "outage/db": DATABASE } });
  const { agent } = (await cluster.get("named-volumes")).named_volumes.find(({ name }) => name === "/outage/data");
  await settle(cluster, "apply", { service: { "outage/web": { ...SMALL, depends_on: ["outage/db"] } } });

  await open(`#/agents/${agent}`);
  await row("Affected services", "/outage/db").getByText("stops", { exact: true }).waitFor();
  await row("Affected data", "/outage/data").getByText("no other copy").waitFor();
  await page.getByText("1 of 1 voter left").waitFor();
  await page.getByText("/outage/web will no longer reach /outage/db").waitFor();
  await checkViews();

  const stranded = consequences(page).locator(".notice.warning", { hasText: "/outage/db" }).filter({ hasText: "--move-volumes" });
  await button(page, "Drain").click();
  await stranded.waitFor();
  await checkViews();
  await dialog.getByLabel("Move volumes").check();
  await stranded.waitFor({ state: "detached" });
  await submit(dialog, "Cancel");
  await button(page, "Mark gone").click();
  await consequences(page).getByText(`/outage/data on ${agent} will be lost`).waitFor();
  await submit(dialog, "Cancel");
  assert.equal((await cluster.get(`agents/${agent}`)).agent.state, "ready");

  await open("#/projects/outage");
  await button(page, "Stop").click();
  await consequences(page).locator(".note", { hasText: "/outage/data" }).waitFor();
  await checkViews();
  await submit(dialog, "Stop");
  await page.getByRole("heading", { level: 1, name: "Services" }).waitFor();
  await cluster.until("services?q=/outage/", ({ total }) => total === 0);
  await open(`#/agents/${agent}`);
  await button(row("Named volumes", "/outage/data"), "Remove").click();
  await consequences(page).getByText("will move to the trash").waitFor();
  await submit(dialog, "Remove");
  await cluster.until("named-volumes", (list) => list.named_volumes.every(({ name }) => name !== "/outage/data"));

  await open("#/sites/site-1");
  await page.getByText("0 of 3 agents left").waitFor();
  await checkViews();
});

browserTest("a dialog shows a lock until it ends", async ({ page, cluster, open }) => {
  await cluster.post("apply", { service: { "lock-holder": { ...SMALL, cpus: 100 } } });
  await open("#/services/lock-holder");
  await button(page, "Restart").click();
  await consequences(page).getByRole("alert").waitFor();
  await settle(cluster, "services/lock-holder/scale", { instances: 0, force: true });
  await consequences(page).getByText("No consequences found").waitFor();
  await cluster.post("services/lock-holder/stop", { force: true });
});

browserTest("findings stay text, and a change needs no dry run", async ({ page, cluster, open }) => {
  const dialog = page.getByRole("dialog");
  const finding = { code: "other", class: "advice", severity: "warning", objects: [], message: MARKUP, remedy: MARKUP };
  const error = { error: "no", detail: "", hint: "" };
  await settle(cluster, "apply", { service: { unchecked: { ...SMALL, instances: 0 } } });
  await open("#/services/unchecked");
  const cases = [
    [200, { findings: [finding] }, MARKUP],
    [404, { ...error, code: "no_route" }, "release cannot check"],
    [503, { ...error, code: "unavailable" }, "Cannot check the consequences: no"],
  ];
  for (const [at, [status, json, text]] of cases.entries()) {
    await page.route("**/dry-run/**", (route) => route.fulfill({ status, json }));
    await button(page, "Scale").click();
    await dialog.getByRole("spinbutton").fill(String(at + 1));
    await consequences(page).getByText(text).first().waitFor();
    assert.equal(await dialog.locator("img, [role=alert]").count(), 0);
    await submit(dialog, "Scale");
    await cluster.until("status/unchecked", ({ service }) => service.wanted === at + 1 && service.rollout.state === "succeeded");
  }
  // A response without a code would violate the OpenAPI document.
  assert(await page.evaluate(async () => new (await import("/console/lib/api.js")).ApiError(404, {}).isUnknownRoute));
  await cluster.post("services/unchecked/stop", { force: true });
});
