// Healthy and failing workloads, for the tests that need one of everything.
import { plainCluster } from "./cluster.js";

/** Sets the page's title if it is ever parsed as HTML. */
export const MARKUP = `<img src=x onerror="document.title='owned'">`;

const SMALL = { cpus: 0.01, memory: "32MiB" };
const SPECS = {
  service: {
    "sample/web": {
      ...SMALL,
      command: 'echo "$GREETING"; exec sleep 3600',
      env: { GREETING: MARKUP },
      labels: { note: MARKUP },
      instances: 2,
      ports: { http: {} },
    },
    "sample/broken": { ...SMALL, command: "echo no database >&2; exit 3", backoff: { delay: "5m" } },
    "sample/huge": { command: "true", cpus: 100 },
  },
  job: {
    "sample-extract": { ...SMALL, command: "echo extracted", schedule: "0 3 1 1 *" },
    "sample-load": { ...SMALL, command: "exit 1", depends_on: ["sample-extract"], retries: 0 },
  },
  lane: { "sample-lane": { ...SMALL, slots: 1 } },
};
const AT_SITES = { kind: "service", name: "/sample-menu", definition: { ...SMALL, command: "sleep 3600", sites: { match: "site-*" } } };

/** The report of an experiment that failed. */
export const REPORT = {
  title: "sample",
  verdict: "violated",
  reason: "service /shop had no healthy instance",
  seed: 7,
  started: Date.now() / 1000,
  seconds: 42,
  faults: 1,
  availability: 0.99999,
  recovery_seconds: 12,
  probes: [
    { name: "service /shop", aborts: false, violation: "no healthy instance", samples: 80, availability: 0.99999, unobserved_seconds: 2, recovery_seconds: 12 },
    { name: "invariants", aborts: false, violation: null, samples: 80, availability: 1, unobserved_seconds: 0, recovery_seconds: 0 },
  ],
  timeline: [
    { at: 0.5, kind: "fault", message: "outage agents: agent1 with 1 task" },
    { at: 1, kind: "failed", message: MARKUP },
    { at: 13, kind: "ok", message: "service /shop: 1 of 1 healthy" },
  ],
};

let deployed;

/** Deploys them once to the plain cluster. Returns the ids of a run, its task, and a task of `sample/web`. */
export const workloads = () => (deployed ??= plainCluster().then(deploy));

async function deploy(cluster) {
  // One deployment each, so that the failing services do not hold up the healthy one.
  for (const [name, spec] of Object.entries(SPECS.service)) await cluster.post("apply", { service: { [name]: spec } });
  await cluster.post("apply", { job: SPECS.job, lane: SPECS.lane });
  await cluster.post("apply-sites", { wanted: AT_SITES });
  await cluster.post("jobs/sample-extract/run");
  const { run, tasks } = await cluster.post("runs", { name: MARKUP, command: ["sleep", "3600"], resources: "cpus:0.01;mem:32" });
  const isUp = (found) => found.tasks.filter(({ phase }) => phase === "running").length === 2;
  const web = await cluster.until("resolve?name=/sample/web", isUp);
  await cluster.until("status/sample%2Fbroken", ({ service }) => service.failures.length > 0);
  await cluster.until("status/sample-load", ({ problems }) => problems.length > 0);
  return { run, runTask: tasks[0], task: web.tasks[0].id };
}
