// The console on a cluster with TLS and tokens: signing in, permissions, and the loss of masters.
import assert from "node:assert/strict";

import { browserTest, signIn } from "./harness/browser.js";
import { until } from "./harness/wait.js";

const SECURE = { secure: true };
const SERVICE = { command: "sleep 3600", instances: 0 };
const ACTIONS = /^(Deploy|Edit|Scale|Restart|Stop|Suspend|Remove|Roll back|Run now|Disable|Pause|Cordon|Drain|Add|Set|Create|Revoke)/;

const heading = (page, name) => page.getByRole("heading", { level: 1, name });
const actions = (page) => page.locator("main :is(button, a.button)").filter({ hasText: ACTIONS });

browserTest("a viewer signs in and is offered no action", SECURE, async ({ page, cluster, open, checkViews }) => {
  await cluster.post("apply", { service: { viewed: SERVICE }, job: { watched: { command: "true" } } });
  await cluster.post("secrets/viewed/set", { value: btoa("hidden") });
  const { token } = await cluster.post("tokens/create", { name: "reader", role: "viewer" });
  await open("#/services/viewed");
  await signIn(page, "wrong");
  await page.getByRole("alert").waitFor();
  await checkViews();

  const views = {
    "#/services/viewed": "viewed",
    "#/jobs/watched": "watched",
    "#/agents/agent1": "agent1",
    "#/secrets": "Secrets",
    "#/secrets/viewed": "/viewed",
    "#/": "Overview",
  };
  for (const [secret, mayAct] of [[cluster.token, true], [token, false]]) {
    await signIn(page, secret);
    await page.getByRole("button", { name: "Sign out" }).waitFor();
    for (const [url, title] of Object.entries(views)) {
      await open(url);
      await heading(page, title).waitFor();
      if (mayAct) await actions(page).first().waitFor();
      else assert.deepEqual(await actions(page).allTextContents(), [], url);
    }
    await page.getByRole("button", { name: "Sign out" }).click();
    await heading(page, "Sign in").waitFor();
  }

  await signIn(page, token);
  await heading(page, "Overview").waitFor();
  for (const url of ["#/tokens", "#/join", "#/notifications"]) {
    await open(url);
    await heading(page, "Not permitted").waitFor();
    assert.equal(await page.locator(`a[href="${url}"]`).count(), 0);
  }
  await open("#/");
  await cluster.post("tokens/reader/revoke");
  await heading(page, "Sign in").waitFor();
});

browserTest("signing out works when a refusal's body arrives after its status", SECURE, async ({ page, cluster, open }) => {
  await open("#/");
  await signIn(page, cluster.token);
  await heading(page, "Overview").waitFor();
  await page.evaluate(() => {
    const { text } = Response.prototype;
    Response.prototype.text = async function () {
      if (this.status === 401) await new Promise((resolve) => setTimeout(resolve, 500));
      return text.call(this);
    };
  });
  await page.getByRole("button", { name: "Sign out" }).click();
  await heading(page, "Sign in").waitFor();
});

browserTest("a token with a prefix sees and changes only its own services", SECURE, async ({ page, cluster, open }) => {
  await cluster.post("apply", { service: { "shop/cart": SERVICE, "bank/vault": SERVICE } });
  const { token } = await cluster.post("tokens/create", { name: "shop", role: "deployer", prefix: "/shop" });
  await open("#/");
  await signIn(page, token);
  await heading(page, "Overview").waitFor();
  // The harness fails the test if one of these views sends a request that the token may not send.
  const links = await page.getByRole("navigation", { name: "Main" }).locator('a[href^="#"]').all();
  const offered = await Promise.all(links.map((link) => link.getAttribute("href")));
  assert(!offered.includes("#/agents"), offered.join());
  for (const url of [...offered, "#/secrets/viewed"]) await open(url);

  await open("#/services");
  await page.getByRole("link", { name: "shop/cart" }).waitFor();
  assert.equal(await page.getByText("bank/vault").count(), 0);
  await page.getByRole("link", { name: "shop/cart" }).click();
  await page.getByRole("button", { name: "Scale" }).click();
  await page.getByRole("dialog").getByRole("spinbutton").fill("1");
  await page.getByRole("dialog").getByRole("button", { name: "Scale" }).click();
  await cluster.until("status/shop%2Fcart", ({ service }) => service.wanted === 1);
});

browserTest("the page outlives the leader, and says when there is no quorum", SECURE, async ({ page, cluster, open, checkViews }) => {
  const { name: leader } = await cluster.get("leader");
  const others = Object.keys(cluster.nodes).filter((name) => name.startsWith("master") && name !== leader);
  await open("#/", cluster.nodes[leader]);
  await signIn(page, cluster.token);
  await page.getByText(`leader ${leader}`).waitFor();

  await cluster.dev("kill", leader);
  const base = cluster.nodes[others[0]];
  const { name: next } = await cluster.until("leader", ({ name }) => name !== leader, { base });
  await cluster.post("apply", { service: { later: SERVICE } }, { base });
  await page.getByText(`leader ${next}`).waitFor();
  await page.getByRole("link", { name: "later" }).waitFor();
  assert.equal(new URL(page.url()).origin, cluster.nodes[leader]);

  await cluster.dev("kill", next);
  const notice = page.getByText("The cluster has no leader: this data may be stale");
  await notice.waitFor();
  await page.getByRole("link", { name: "later" }).waitFor();
  await checkViews();

  await Promise.all([leader, next].map((name) => cluster.dev("start", name)));
  await notice.waitFor({ state: "detached" });
});

browserTest("a dead agent is one problem, which lists its services", SECURE, async ({ page, cluster, open, checkViews }) => {
  const victim = { ...SERVICE, instances: 1, cpus: 0.01, memory: "32MiB" };
  await cluster.post("apply", { service: { "outage/db": victim, "outage/web": victim } });
  for (const name of ["db", "web"]) await cluster.until(`status/outage%2F${name}`, ({ service }) => service.state === "healthy");
  await open("#/?problems=all");
  await signIn(page, cluster.token);
  await cluster.dev("kill", "agent1");

  const items = page.locator(".problems > li");
  const item = items.filter({ has: page.locator('> a[href="#/agents/agent1"]') });
  for (const name of ["db", "web"]) await item.locator(`.effects a[href="#/services/outage%2F${name}"]`).first().waitFor();
  await until("the title counts the causes", async () => page.getByRole("heading", { name: new RegExp(`^${await items.count()} problems?$`) }).count());
  await checkViews();
  for (const url of ["#/projects/outage", "#/services/outage%2Fweb"]) {
    await open(url);
    await page.locator(':is(.problems, .notice) a[href="#/agents/agent1"]').waitFor();
  }
  await checkViews();
  await cluster.dev("start", "agent1");
  await page.locator('.notice a[href="#/agents/agent1"]').waitFor({ state: "detached" });
});
