// Calls the operations of the OpenAPI document. The harness checks each response against the document.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { test } from "node:test";

import { plainCluster, secureCluster } from "./harness/cluster.js";
import { REPORT, workloads } from "./harness/workloads.js";

/** The operations that this file does not call, by the reason. */
const UNCALLED = {
  "needs the stream of `shoal apply`; see chaos-tests/tests/real/images.rs": ["PUT volumes/files"],
  "needs a signed binary; see chaos-tests/edge/upgrade.py": ["PUT upgrade/binary", "POST upgrade/apply", "POST upgrade/cancel"],
  "needs a machine that allows reboots; see chaos-tests/edge/box_life.py": [
    ...["reboots/start", "dry-run/reboots/start", "reboots/resume", "reboots/cancel"].map((route) => `POST ${route}`),
  ],
  "upgrades the connection to another protocol": [
    "GET tasks/{task}/terminal",
    "POST tasks/{task}/exec",
    "POST tasks/{task}/port-forward",
    ...["GET agents/{agent}/terminal", "POST agents/{agent}/exec", "POST agents/{agent}/port-forward"],
    "POST lanes/{lane}/stream",
  ],
  "removes a node, or the tasks of other tests": [
    "POST agents/{agent}/gone",
    "POST maintenance/{machine}/down",
    "POST maintenance/{machine}/up",
    "POST members/leave",
    "POST members/remove",
    "POST quorum/remove",
    "POST cluster/nodes/{node}/evict",
  ],
  "changes the leader, or the keys of a shared cluster": [
    "POST quorum/transfer",
    "POST keyring/install",
    "POST keyring/use",
    "POST keyring/remove",
    "POST cluster/rotate-ca",
    "POST cluster/rotate-gossip-key",
    "POST cluster/confine-images",
  ],
  "needs a lost agent, or a move that lasts": ["POST volumes/restore", "POST volumes/cancel"],
  "needs a site with jobs, snapshots and overrides, as in chaos-tests/edge/local.py": [
    ...["restart", "rollback", "suspend", "resume", "clear"].map((verb) => `POST site/services/{service}/${verb}`),
    ...["GET site/services/{service}", "DELETE site-overrides/{service}", "POST site/jobs/{job}/run", "GET site/runs/{task}"],
    ...["POST site/volumes/restore", "GET site/snapshots/{snapshot}"],
  ],
  "is sent only by nodes": ["POST chaos/node", "POST chaos/guard"],
  "needs a spare master or an external framework": ["POST quorum/promote", "POST frameworks/{framework}/teardown"],
};

const SMALL = { cpus: 0.01, memory: "32MiB" };
const SLEEPER = { ...SMALL, command: "exec sleep 3600" };
const hasEvent = (text) => /^data:.*\n/m.test(text);

/** Defines a test that gets a running cluster. */
function apiTest(name, start, body) {
  test(name, async () => {
    const cluster = await start();
    await body(cluster).catch((error) => cluster.faults.add(error.stack));
    cluster.assertConforms();
  });
}

/** Sends the dry run of a change, and then the change, which must report the same kinds of consequences. */
async function reviewed(cluster, route, body = {}) {
  const { findings } = await cluster.post(`dry-run/${route}`, body);
  const result = await cluster.post(route, body);
  const codes = (all = []) => all.map(({ code }) => code);
  assert.deepEqual(codes(result.findings ?? result.operation?.findings), codes(findings), route);
  return result;
}

/** Calls each GET operation that requires no parameter, except the endless streams. Some clusters refuse some. */
async function getLists(cluster) {
  for (const { name, parameters, responses } of cluster.openApi.operations) {
    const [method, route] = name.split(" ");
    if (method !== "GET" || parameters.some(({ required }) => required) || responses[200].content["text/event-stream"]) continue;
    await cluster.request("GET", route);
    if (parameters.some(({ name }) => name === "q")) await cluster.request("GET", `${route}?q=a&offset=1&limit=1`);
  }
}

apiTest("the reads of healthy and failing workloads", plainCluster, async (cluster) => {
  const { run, task } = await workloads();
  await getLists(cluster);
  const routes = [
    ...["sample%2Fweb", "sample%2Fbroken", "sample%2Fhuge"].flatMap((service) => {
      return ["services", "status", "why", "history", "definitions", "specs", "traffic"].map((route) => `${route}/${service}`);
    }),
    ...["status/sample-load", "why/sample-load", "specs/sample-load/toml", "jobs/sample-load/runs", "jobs?window=3600"],
    ...["", "/timeline", "/logs", "/files", "/file?path=stdout", "/usage"].map((route) => `tasks/${task}${route}`),
    ...["tasks?all=true", `runs/${run}`, "deployments?ended=true", "published?unpublished=true", "resolve?name=sample-load"],
    ...["agents/agent1", "agents/site-1-a", "agents/agent1/metrics", "agents?gone=true&volumes=true"],
    ...["agents/agent1/usage-history", "services/sample%2Fweb/usage-history?since=3600&points=10"],
    ...["sites/site-1", "site-rollouts/sample-menu", "loss/agent1", "loss/site-1"],
  ];
  for (const route of routes) await cluster.get(route);
  const { frameworks } = await cluster.get("frameworks");
  await cluster.get(`why/${frameworks[0].id}`);
  const local = ["site", "site/volumes", "site/audit", "site/usage-history?agent=site-1-b", "site/services/sample-menu/usage-history"];
  for (const route of local) await cluster.until(route, () => true, { base: cluster.nodes["site-1-a"] });
  await cluster.until("members/rtt?to=agent1");
  for (const route of ["status/none", "tasks/none/logs", "resolve?name=sample", "tasks?limit=many"]) {
    assert((await cluster.request("GET", route)).status >= 400, route);
  }
});

apiTest("the operations on a project", plainCluster, async (cluster) => {
  const settle = async ({ operation }) => {
    const { stages } = operation.id === null ? operation : await cluster.until(`project-operations/${operation.id}`, ({ state }) => state === "finished");
    for (const { deployment } of stages.flatMap(({ changes }) => changes)) await cluster.until(`deployments/${deployment}`, ({ state }) => state === "succeeded");
  };
  const release = (VERSION) => {
    const db = { ...SLEEPER, env: { VERSION }, update: { watch: "0s" } };
    return { apply: { service: { "api-shop/db": db, "api-shop/web": { ...db, depends_on: ["api-shop/db"] } } } };
  };
  for (const version of ["1", "2"]) await settle(await reviewed(cluster, "projects/api-shop/apply", release(version)));
  for (const verb of ["rollback", "restart", "suspend", "resume", "stop"]) await settle(await reviewed(cluster, `projects/api-shop/${verb}`));
  await cluster.get("project-operations");
});

apiTest("the changes of a service and its volume", plainCluster, async (cluster) => {
  const settled = (reply) => cluster.until(`deployments/${reply.deployment}`, ({ state }) => state !== "running");
  const apply = (name, spec) => reviewed(cluster, "apply", { service: { [name]: spec } });
  const spec = { ...SLEEPER, instances: 2, update: { canaries: [1], watch: "0s" } };
  await cluster.post("plan-project", { project: "api", services: { "/api/web": { command: "true" } } });
  await cluster.post("plan", { services: [{ id: "/api", instances: 1, definition: { cmd: "true", cpus: 100 } }], removed: [], jobs: [] });
  for (const toml of ['[service.api]\ncommand = "true"', "[service.api]\ncomand = 1"]) await cluster.post("plan-toml", { toml });
  await settled(await apply("api", spec));
  await settled(await apply("api", { ...spec, env: { VERSION: "2" } }));
  for (const route of ["services/api", "status/api", "why/api", "rollouts"]) await cluster.get(route);
  await settled(await cluster.post("services/api/promote"));
  await cluster.post("rebalance", { dry_run: true });
  for (const verb of ["rollback", "restart"]) await reviewed(cluster, `services/api/${verb}`, { force: true });
  await reviewed(cluster, "services/api/scale", { instances: 1, force: true });
  await cluster.post("services/api/stop", { force: true });

  const stuck = await apply("api-stuck", { command: "true", cpus: 100, autoscale: { max: 2, cpu: "50%" } });
  for (const verb of ["pause", "resume"]) await cluster.post(`deployments/${stuck.deployment}/${verb}`);
  await cluster.get("scaling");
  await cluster.post("services/api-stuck/stop", { force: true });

  const database = { ...SLEEPER, volumes: [{ path: "data", size: "16MiB" }] };
  const remove = async () => {
    await settled(await reviewed(cluster, "services/api-db/stop", { volumes: true }));
    return (await cluster.until("trash?service=/api-db", ({ entries }) => entries.length > 0)).entries[0].id;
  };
  await settled(await apply("api-db", database));
  await cluster.get("trash/preview?service=/api-db");
  const entry = await remove();
  await cluster.get(`trash/${entry}/archive`);
  await settled(await apply("api-db", database));
  await settled(await cluster.post("services/api-db/scale", { instances: 0 }));
  await cluster.post(`trash/${entry}/restore`);
  await cluster.get("volumes/export?name=api-db");
  await cluster.request("PUT", "volumes/import?name=api-db&dry_run=true");
  const [snapshot] = (await cluster.post("volumes/snapshot", { name: "api-db" })).snapshots;
  assert.equal((await cluster.get("volumes/restore-points?name=api-db")).restore_points[0].id, snapshot.id);
  assert.equal((await cluster.get("volumes/contents?name=api-db")).point.id, snapshot.id);
  assert.deepEqual((await cluster.post("volumes/acknowledge", { name: "api-db" })).acknowledged, []);
  await cluster.request("DELETE", `volumes/snapshots/${snapshot.id}`);
  await cluster.post("volumes/move", { name: "api-db", to: snapshot.agent });
  await cluster.until("volumes/transfers?name=api-db", ({ transfers }) => transfers[0].phase === "done");
  await cluster.post(`trash/${await remove()}/purge`);

  await settled(await apply("api-named", { ...SLEEPER, volumes: [{ path: "data", source: "api-data" }] }));
  await cluster.get("named-volumes");
  await cluster.post("volumes/compare", { name: "api-data", files: {} });
  await settled(await cluster.post("services/api-named/stop"));
  await reviewed(cluster, "named-volumes/api-data/remove");
});

apiTest("the changes of jobs, runs and lanes", plainCluster, async (cluster) => {
  await cluster.post("apply", {
    job: { api: { ...SMALL, command: "exit 1", schedule: "0 0 1 1 *", retries: 0 } },
    lane: { api: { ...SMALL, slots: 1 } },
  });
  await cluster.post("jobs/api/run");
  await cluster.until("status/api", ({ problems }) => problems.some((it) => it.condition === "job_failed"));
  await cluster.post("jobs/api/rerun");
  await cluster.post("jobs/api/backfill", { from: Date.UTC(2019, 11) / 1000, to: Date.UTC(2020, 1) / 1000 });
  for (const route of ["api/disable", "api/enable", "pause", "resume", "api/kill", "api/remove"]) await cluster.post(`jobs/${route}`);

  const start = (resources) => cluster.post("runs", { name: "api", command: ["sleep", "3600"], resources });
  const [waiting, placed] = [await start("cpus:100;mem:32"), await start("cpus:0.01;mem:32")];
  for (const route of [`why/${waiting.tasks[0]}`, `tasks/${waiting.tasks[0]}/timeline`, "tasks"]) await cluster.get(route);
  await cluster.post(`runs/${waiting.run}/kill`);
  await cluster.until(`tasks/${placed.tasks[0]}`, ({ tasks }) => tasks[0].state === "TASK_RUNNING");
  await cluster.post(`tasks/${placed.tasks[0]}/kill`);

  await cluster.until("lanes", ({ lanes }) => lanes.some(({ name, slots }) => name === "api" && slots > 0));
  await cluster.get("lane-usage", { base: cluster.nodes.agent1 });
  assert.match(await cluster.post("lanes/api/run", { command: ["echo", "hello"], count: 2 }), /"done"/);
  await cluster.request("DELETE", "lanes/api");
});

apiTest("the changes of a rollout across sites", plainCluster, async (cluster) => {
  await cluster.post("sites/site-1/set", { bandwidth_bytes_per_second: 1 << 30 });
  const definition = { ...SLEEPER, sites: { match: "site-*" } };
  const apply = (more) => reviewed(cluster, "apply-sites", { wanted: { kind: "service", name: "/api-edge", definition: { ...definition, ...more } } });
  await apply({});
  await cluster.until("site-rollouts/api-edge", ({ state }) => state === "complete");
  // With the start check, the update would fail at once, and pause the rollout by itself.
  await apply({ cpus: 100, update: { check_start: false } });
  for (const verb of ["pause", "resume"]) await cluster.post(`site-rollouts/api-edge/${verb}`);
  for (const verb of ["rollback", "remove"]) await reviewed(cluster, `site-rollouts/api-edge/${verb}`);
});

apiTest("the changes of roles, maintenance and members, and the event streams", plainCluster, async (cluster) => {
  await cluster.post("roles/api/weight", { weight: 2 });
  await cluster.post("roles/api/quota", { guarantees: { cpus: 1 }, limits: { cpus: 2 } });
  await cluster.post("maintenance/agent2/schedule", { start: Date.now() / 1000 + 86400, duration: 60 });
  for (const route of ["roles", "maintenance"]) await cluster.get(route);
  await cluster.post("maintenance/agent2/cancel");
  await cluster.post("roles/api/quota", { guarantees: {}, limits: {} });
  await cluster.post("upgrade/finalize");

  await cluster.post("members/join", { addresses: [(await cluster.get("members")).members.find(({ name }) => name === "agent1").addr] });
  await cluster.post("members/query", { name: "api", timeout_seconds: 0.2 });
  await cluster.post("members/reachability", { timeout_seconds: 0.2 });
  await cluster.post("members/tags", { set: { api: "yes" } });
  const repeated = setInterval(() => cluster.post("members/event", { name: "api", payload: "hello" }), 100);
  await cluster.get("members/stream", { isEnough: hasEvent }).finally(() => clearInterval(repeated));
  assert(hasEvent(await cluster.get("events?from=oldest&follow=false")));
});

apiTest("faults and the reports of experiments", plainCluster, async (cluster) => {
  await cluster.post("apply", { service: { "api-chaos": SLEEPER } });
  await cluster.until("chaos/health/api-chaos?wait=10s", ({ steady }) => steady);
  const body = { action: "pause", target: "tasks", service: "api-chaos", duration: "5m" };
  const inject = async (query) => (await cluster.request("PUT", `chaos/faults/api${query}`, { body })).status;
  assert.deepEqual([await inject("?dry_run=true"), await inject(""), await inject("")], [200, 201, 200]);
  const { id } = await cluster.post("chaos/reports", REPORT);
  for (const route of ["faults", "faults/api", "invariants", "reports", `reports/${id}`]) await cluster.get(`chaos/${route}`);
  await cluster.request("DELETE", "chaos/faults/api");
  await cluster.post("chaos/halt");
  await cluster.post("services/api-chaos/stop", { force: true });
});

apiTest("the coordination store", plainCluster, async (cluster) => {
  const { key } = await cluster.post("kv/sessions/open", { timeout_ms: 40000 });
  await cluster.post("kv/put", { path: "/api/lock", value: { base64: "/w==" }, session: key });
  await cluster.post("kv/sessions/renew", { key });
  const { nodes, revision } = await cluster.get("kv?path=/api&depth=1");
  await cluster.post("kv/sessions/close", { key });
  assert.equal((await cluster.get(`kv?path=/api&depth=1&unchanged=${revision}`)).nodes.length, 1);
  await cluster.post("kv/import", { zxid: revision, nodes: [nodes[1]] });
  await cluster.post("kv/acl", { path: "/api", recursive: true, edit: { grant: { scheme: "sasl", id: "api", permissions: 1 } } });
  await cluster.post("kv/delete", { path: "/api", recursive: true });
});

apiTest("off-site backups to a directory", secureCluster, async (cluster) => {
  const location = mkdtempSync(`${tmpdir()}/offsite-`);
  await cluster.post("offsite/set", { location });
  await cluster.post("offsite/pause");
  assert.equal((await cluster.get("offsite")).paused, true);
  for (const verb of ["resume", "run", "verify", "repair"]) await cluster.post(`offsite/${verb}`);
  const { items, damage } = await cluster.get("offsite");
  assert.ok(items.find(({ name }) => name === "ledger").taken);
  assert.deepEqual(damage, []);
  assert.deepEqual((await cluster.post("offsite/restore", {})).items, []);
  assert.ok((await cluster.post("volumes/rehearse", {})).items.every(({ error }) => !error));
  await cluster.post("offsite/unset");
  rmSync(location, { recursive: true });
});

apiTest("loaded images and the range of private networks", secureCluster, async (cluster) => {
  const cwd = mkdtempSync(`${tmpdir()}/image-`);
  writeFileSync(`${cwd}/manifest.json`, JSON.stringify([{ Config: "config", RepoTags: ["empty:1"], Layers: [] }]));
  writeFileSync(`${cwd}/config`, JSON.stringify({ rootfs: { diff_ids: [] } }));
  const body = execFileSync("tar", ["-c", "manifest.json", "config"], { cwd });
  rmSync(cwd, { recursive: true });
  await cluster.request("PUT", "images/load", { body });
  assert.equal((await cluster.get("images")).images[0].name, "empty:1");
  assert.equal((await cluster.post("images/remove?name=empty:1")).images.length, 1);
  await cluster.post("networks/range", { range: "10.214.0.0/16" });
  assert.equal((await cluster.get("networks")).range, "10.214.0.0/16");
});

apiTest("tokens, secrets, certificates and drains", secureCluster, async (cluster) => {
  const { token } = await cluster.post("tokens/create", { name: "api", role: "deployer", prefix: "/api", publish_ports: [8000, 8001] });
  const idle = { ...SLEEPER, instances: 0 };
  await cluster.post("apply", { service: { "api/web": idle, "elsewhere/web": idle } });
  const stop = async (group) => (await cluster.request("POST", `groups/${group}/stop`, { token, body: { force: true } })).status;
  assert.deepEqual([await stop("elsewhere"), await stop("api")], [403, 200]);
  await reviewed(cluster, "groups/elsewhere/stop", { force: true });
  await cluster.post("tokens/api/extend", { ttl_seconds: 3600 });
  await cluster.post("kv/users/api/create", { role: "viewer", password: "example" });
  assert.equal((await cluster.get("kv/users")).users.length, 1);
  await cluster.post("kv/users/api/revoke");
  const { id } = await cluster.post("cluster/join-tokens/create");
  await cluster.post("secrets/api/set", { value: btoa("password") });
  await cluster.get("secrets/api");
  assert.deepEqual(await cluster.get("secrets/api/users", { token }), { users: [], total: 0, hidden: 0 });
  assert.equal((await cluster.request("GET", "secrets/elsewhere/users", { token })).status, 403);
  await cluster.post("teams/api/set", { roles: ["api"], kv_quota_bytes: 4096 });
  await cluster.get("hostnames");
  assert.deepEqual(await cluster.post("hostnames/release", { hostnames: [] }), { hostnames: [] });
  const { ca } = await reviewed(cluster, "ingress/enable", { on: ["edge == nowhere"] });
  assert.notEqual((await cluster.post("ingress/renew", { ca: true })).ca, ca);
  await cluster.post("apply", { service: { "api-logged": idle } });
  assert.deepEqual((await cluster.get("services/api-logged/access-log")).entries, []);
  assert.equal((await cluster.request("GET", "services/api-logged/access-log", { token })).status, 404);
  await reviewed(cluster, "ingress/disable");
  await cluster.post("ingress/issuers/api/set", { acme: "https://127.0.0.1:1/dir", dns_zone: "api.test", dns_hook: true });
  await cluster.post("ingress/wildcards/*.api.test/set", { prefixes: ["/api"], issuer: "api" });
  await cluster.post("ingress/wildcards/*.api.test/remove");
  await cluster.post("ingress/issuers/api/remove");
  assert.equal((await cluster.get("ingress")).enabled, false);
  await cluster.post("cluster/enforce");
  assert.equal((await cluster.request("GET", "agents", { token: "wrong" })).status, 401);
  await getLists(cluster);
  await cluster.get("audit?verify=true");
  for (const route of ["tokens/api/revoke", "teams/api/remove", `cluster/join-tokens/${id}/revoke`]) await cluster.post(route);
  await reviewed(cluster, "secrets/api/delete");

  for (const route of ["agents/agent1/migrate", "agents/agent1/drain", "agents/agent1/gone", "cluster/nodes/agent1/evict"]) await cluster.post(`dry-run/${route}`);
  assert.equal((await cluster.get("agents/agent1")).agent.state, "ready");
  await reviewed(cluster, "outage/end-wait");
  for (const verb of ["deactivate", "migrate", "drain"]) {
    await cluster.post(`agents/agent1/${verb}`);
    for (const route of ["migrations", "agents", "agents/agent1"]) await cluster.get(route);
    await cluster.post("agents/agent1/reactivate");
  }
  await cluster.get("events?from=oldest&follow=false");
});

apiTest("notification channels", secureCluster, async (cluster) => {
  const server = createServer((_, response) => response.end());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  await cluster.post("channels/create", { name: "api", webhook: `http://127.0.0.1:${server.address().port}/hush`, secret: "hush", events: [] });
  assert.deepEqual(await cluster.post("channels/api/test"), { delivered: true, error: null });
  assert.doesNotMatch(JSON.stringify(await cluster.get("channels")), /hush/);
  await cluster.post("channels/api/remove");
  server.close();
});

apiTest("approvals", secureCluster, async (cluster) => {
  const route = "cluster/enrollments/0000-0000-0000-0000-0000-0001";
  assert.equal((await reviewed(cluster, `${route}/approve`, { name: "box", site: "bergen" })).approved, true);
  assert.equal((await cluster.post(`${route}/reject`)).approved, false);
});

apiTest("sets", secureCluster, async (cluster) => {
  const objects = ["labelled", "unlabelled"].map((name) => ({ kind: "job", name }));
  await cluster.post("apply", { job: { labelled: SLEEPER, unlabelled: SLEEPER } });
  await cluster.post("apply-labels", { set: "api", objects: objects.slice(0, 1) });
  assert.deepEqual((await cluster.get("apply-sets/api")).members.map(({ object }) => object), objects.slice(0, 1));
  assert.deepEqual((await reviewed(cluster, "apply-sets/api/prune", { objects })).removed, objects.slice(0, 1));
  await cluster.post("jobs/unlabelled/remove");
});

apiTest("single sign-on", secureCluster, async (cluster) => {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  let nonce;
  const idToken = (aud) => {
    const parts = [{ alg: "RS256" }, { iss: issuer, sub: "ann", aud, nonce, exp: 2 ** 40 }];
    const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
  };
  // One document serves as the response of every endpoint.
  const urls = ["issuer", "jwks_uri", "authorization_endpoint", "token_endpoint", "device_authorization_endpoint", "verification_uri"];
  const fixed = { keys: [publicKey.export({ format: "jwk" })], device_code: "d", user_code: "u", expires_in: 600 };
  const server = createServer((_, response) => {
    response.end(JSON.stringify({ ...fixed, ...Object.fromEntries(urls.map((key) => [key, issuer])), id_token: idToken("shoal") }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const issuer = `http://127.0.0.1:${server.address().port}`;
  const status = async (method, route, { token }) => (await cluster.request(method, route, { token })).status;

  await cluster.post("sso/providers/api/set", { provider: { issuer, client_id: "shoal" }, client_secret: "hush" });
  await cluster.post("sso/rules/people/set", { provider: "api", subject: "ann", role: "admin" });
  await cluster.post("sso/rules/ci/set", { provider: "api", subject: "ann", audience: "ci", role: "deployer" });
  assert.doesNotMatch(JSON.stringify(await cluster.get("sso")), /hush/);
  assert.equal((await cluster.post("sso/providers/api/test", { claims: { sub: "ann" } })).rule, "people");
  const { url, flow, state } = await cluster.post("sso/code/start", { provider: "api", redirect_uri: issuer });
  nonce = new URL(url).searchParams.get("nonce");
  assert.equal((await cluster.request("POST", "sso/code/finish", { body: { flow, state: "other", code: "c" } })).status, 400);
  const person = await cluster.post("sso/code/finish", { flow, state, code: "c" });
  for (const route of ["tokens/create", `tokens/${person.id}/extend`, "sso/rules/ci/remove"]) assert.equal(await status("POST", route, person), 403);
  assert.equal(await status("POST", "sso/sign-out", person), 200);
  const device = await cluster.post("sso/device/start", { provider: "api" });
  assert.equal((await cluster.post("sso/device/poll", { flow: device.flow })).token.name, "api:ann");
  const pipeline = await cluster.post("sso/exchange", { id_token: idToken("ci") });
  server.close();
  assert.equal(await status("GET", "tokens/self", pipeline), 200);
  for (const route of ["sso/rules/ci/remove", "sso/providers/api/remove"]) assert.equal((await cluster.post(route)).revoked_tokens, 1);
});

test("each operation has succeeded, or is listed with a reason", async () => {
  const clusters = await Promise.all([plainCluster(), secureCluster()]);
  const names = clusters[0].openApi.operations.map(({ name }) => name);
  const uncalled = names.filter((name) => !clusters.some(({ succeeded }) => succeeded.has(name)));
  assert.deepEqual(uncalled.sort(), Object.values(UNCALLED).flat().sort());
});
