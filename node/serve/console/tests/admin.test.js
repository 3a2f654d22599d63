// The pages for secrets, API tokens, join tokens and notifications.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

import { browserTest, button, signIn, submit } from "./harness/browser.js";

const SECURE = { secure: true };
const IDLE = { command: "sleep 3600", instances: 0 };

const rowOf = (page, text) => page.getByRole("row").filter({ hasText: text });

/** Opens the dialog of an action. */
async function start(page, name, scope = page) {
  await button(scope, name).click();
  await page.getByRole("dialog").waitFor();
  return page.getByRole("dialog");
}

async function assertForgotten(page, text) {
  const kept = await page.evaluate(() => {
    const values = [...document.querySelectorAll("input, textarea")].map(({ value }) => value);
    return JSON.stringify([document.documentElement.outerHTML, values, location.href, { ...localStorage }, { ...sessionStorage }]);
  });
  assert(!kept.includes(text) && !kept.includes(btoa(text)), "the page keeps a credential");
}

browserTest("a team sets a secret, sees its users and removes it", SECURE, async ({ page, cluster, open, checkViews }) => {
  const { token } = await cluster.post("tokens/create", { name: "vault", role: "deployer", prefix: "/vault" });
  const stored = async () => Buffer.from((await cluster.get("secrets/vault%2Fdb")).value, "base64");
  const reads = [];
  page.on("request", (request) => /v1\/secrets\/[^/]*$/.test(request.url()) && reads.push(request.url()));
  await open("#/secrets");
  await signIn(page, token);

  const dialog = await start(page, "Add secret");
  await dialog.getByLabel("Name").fill("vaulted/db");
  assert.equal(await dialog.locator("[name=name]:invalid").count(), 1);
  await dialog.getByLabel("Name").fill("vault/db");
  await dialog.getByLabel("Value").fill("swordfish\nsmørbrød");
  await checkViews();
  await submit(dialog, "Add secret");
  assert.equal(String(await stored()), "swordfish\nsmørbrød");
  await assertForgotten(page, "swordfish");

  const user = { ...IDLE, env: { PASSWORD: { secret: "vault/db" } } };
  await cluster.post("apply", { service: { "vault/web": user, outsider: user } });
  await page.getByRole("link", { name: "/vault/db" }).click();
  await page.getByRole("link", { name: "/vault/web" }).waitFor();
  await page.getByText("Your token's prefix hides 1 user.").waitFor();
  await checkViews();
  await start(page, "Set value");
  const buffer = Buffer.from([0, 255, 13, 10]);
  await dialog.getByLabel("Or a file").setInputFiles({ name: "key", mimeType: "application/octet-stream", buffer });
  await dialog.locator("textarea:disabled").waitFor();
  await submit(dialog, "Set value");
  assert.deepEqual(await stored(), buffer);

  await start(page, "Remove");
  await dialog.getByRole("alert").getByText("is used by service /vault/web and 1 more").waitFor();
  await dialog.getByLabel("Remove it even if it is in use").check();
  await dialog.getByRole("alert").waitFor({ state: "detached" });
  await checkViews();
  await submit(dialog, "Remove");
  await page.getByText("No secrets").waitFor();
  assert.deepEqual(reads, []);
  for (const name of ["vault%2Fweb", "outsider"]) await cluster.post(`services/${name}/stop`, { force: true });
});

browserTest("an API token is shown once and revoked", SECURE, async ({ page, cluster, open, checkViews }) => {
  await open("#/tokens");
  await signIn(page, cluster.token);
  const dialog = await start(page, "Create token");
  await dialog.getByLabel("Name").fill("pipeline");
  await dialog.getByLabel("Role").selectOption("deployer");
  await dialog.getByLabel("Prefix").fill("/ci");
  await dialog.getByLabel("Expires after").selectOption("7");
  await checkViews();
  await submit(dialog, "Create token");
  const token = await page.locator("main pre").innerText();
  const { role, prefix, created, expires } = await cluster.get("tokens/self", { token });
  assert.deepEqual([role, prefix, Math.round((expires - created) / 86_400)], ["deployer", "/ci", 7]);
  await rowOf(page, "pipeline").waitFor();
  await checkViews();
  await button(page, "Done").click();
  await page.locator("main pre").waitFor({ state: "detached" });
  await assertForgotten(page, token);

  await submit(await start(page, "Revoke", rowOf(page, "pipeline")), "Revoke");
  await rowOf(page, "pipeline").waitFor({ state: "detached" });
  assert.deepEqual((await cluster.get("tokens?q=pipeline")).tokens, []);
});

browserTest("a machine joins with the command that the page shows", SECURE, async ({ page, cluster, open, checkViews }) => {
  await open("#/join");
  await signIn(page, cluster.token);
  const dialog = await start(page, "Create join token");
  await dialog.getByLabel("Role").selectOption("member");
  await dialog.getByText("A member runs no tasks and receives no secrets, but it receives the gossip key").waitFor();
  await checkViews();
  await dialog.getByLabel("Role").selectOption("agent");
  await dialog.getByLabel("Remote site").fill("oslo");
  await dialog.getByLabel("Number of machines").fill("2");
  await submit(dialog, "Create join token");
  await page.getByText("Waiting for a machine to join").waitFor();

  const [, ...words] = (await page.locator("main pre").innerText()).split(" ");
  await cluster.shoal(...words, "--bind=127.0.141.1", "--name=newcomer", "--dir=newcomer");
  await page.getByText("newcomer has joined as agent in site oslo").waitFor();
  await rowOf(page, "oslo").getByRole("cell", { name: "1", exact: true }).waitFor();
  await checkViews();
  await submit(await start(page, "Revoke", rowOf(page, "oslo")), "Revoke");
  await rowOf(page, "oslo").waitFor({ state: "detached" });
});

browserTest("a channel and a heartbeat are added, tested and removed", SECURE, async ({ page, cluster, open, checkViews }) => {
  const server = createServer((request, response) => response.writeHead(request.url === "/hook-key" ? 200 : 404).end());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  await open("#/notifications");
  await signIn(page, cluster.token);
  for (const [action, name, route] of [["Add channel", "pager", "hook-key"], ["Add heartbeat", "pulse", "unknown"]]) {
    const dialog = await start(page, action);
    await dialog.getByLabel("Name").fill(name);
    await dialog.getByLabel("URL").fill(`http://127.0.0.1:${server.address().port}/${route}`);
    if (name === "pager") await checkViews();
    await submit(dialog, action);
  }
  await rowOf(page, "pager").getByRole("cell", { name: "errors", exact: true }).waitFor();
  await assertForgotten(page, "hook-key");
  await button(rowOf(page, "pager"), "Test").click();
  await page.getByText("pager accepted the test").waitFor();
  await button(rowOf(page, "pulse"), "Test").click();
  await page.getByRole("alert").getByText("404").waitFor();
  await checkViews();
  for (const name of ["pager", "pulse"]) {
    await submit(await start(page, "Remove", rowOf(page, name)), "Remove");
    await rowOf(page, name).waitFor({ state: "detached" });
  }
  server.close();
});

browserTest("without TLS, the pages say what is needed", async ({ page, open, checkViews }) => {
  for (const url of ["#/tokens", "#/join"]) {
    await open(url);
    await page.getByText("tokens need a cluster with TLS").waitFor();
    assert.equal(await page.locator("main button").count(), 0);
  }
  await checkViews();
});
