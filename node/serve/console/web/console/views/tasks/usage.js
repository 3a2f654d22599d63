// Live plots of CPU and memory usage. They begin when the page opens.
import { queryString } from "../../lib/api.js";
import { mebibytes, number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { can } from "../../lib/session.js";
import { Card, Empty, Loaded } from "../../ui/layout.js";
import { Plot } from "../../ui/plot.js";
import { useEffect, useRef, useState } from "../../vendor/preact.js";

const INTERVAL_MS = 2000;
const SAMPLES = 300;
const SHORTEST_SECONDS = 60;
const CPUS = new Intl.NumberFormat("en", { maximumFractionDigits: 3 });

/** @typedef {{used: number, allocated: number}} Level */
/** @typedef {{time: number, cpu: Level, memory: Level}} Sample Memory is in MiB. */

/**
 * CPU usage is the average since the previous sample. For a new process it is the agent's brief measurement.
 * @param {Api<"TaskUsage">[]} tasks
 * @param {{time: number, seconds: Map<string, number>}} previous Is updated with the CPU time of each process.
 * @returns {Sample}
 */
function sampleOf(tasks, previous) {
  const [time, keyOf] = [Date.now() / 1000, (/** @type {Api<"TaskUsage">} */ task) => `${task.task} ${task.pid}`];
  const sum = (/** @type {(task: Api<"TaskUsage">) => number} */ of) => tasks.reduce((total, task) => total + of(task), 0);
  const cpus = sum((task) => {
    const [before, passed] = [previous.seconds.get(keyOf(task)), time - previous.time];
    return before === undefined || passed < 1 ? task.cpus : Math.max(0, task.cpu_seconds - before) / passed;
  });
  Object.assign(previous, { time, seconds: new Map(tasks.map((task) => [keyOf(task), task.cpu_seconds])) });
  return {
    time,
    cpu: { used: cpus, allocated: sum((task) => task.has.cpus) },
    memory: { used: sum((task) => task.memory_bytes) / 1024 / 1024, allocated: sum((task) => task.has.mem) },
  };
}

/** @param {{query: Query}} props `query` has `name` or `agent`. The plots show the sums over the selected tasks. */
export function UsagePlots({ query }) {
  return can("GET usage") && html`<${Sampler} key=${queryString(query)} query=${query} />`;
}

/** @param {{query: Query}} props */
function Sampler({ query }) {
  /** @type {Resource<Api<"UsageList">>} */
  const usage = useResource("usage", query, { every: INTERVAL_MS });
  const [samples, setSamples] = useState(/** @type {Sample[]} */ ([]));
  const previous = useRef({ time: 0, seconds: /** @type {Map<string, number>} */ (new Map()) });
  useEffect(() => {
    if (usage.data?.tasks.length) setSamples([...samples.slice(1 - SAMPLES), sampleOf(usage.data.tasks, previous.current)]);
  }, [usage.data]);
  const { tasks = [], missing = [], skipped_agents: skipped = 0 } = usage.data ?? {};
  const silent = missing.length > 0 && `${plural(missing.length, "agent")} did not respond.`;
  if (samples.length === 0 || tasks.length === 0) {
    const empty = () => tasks.length === 0 && html`<${Empty} title="No usage to show"><p>${silent || "No task is running."}</p><//>`;
    return html`<${Card} title="Usage" flush><${Loaded} resource=${usage}>${empty}<//><//>`;
  }
  const note = [silent, skipped > 0 && `The tasks on ${plural(skipped, "more agent")} are not measured.`].filter(Boolean).join(" ");
  return html`
    <div class="usage-plots">
      <${LevelPlot} title="CPU" samples=${samples} of="cpu" format=${CPUS.format} />
      <${LevelPlot} title="Memory" samples=${samples} of="memory" format=${mebibytes} />
      ${note && html`<p class="muted">${note} The plots cover ${number(tasks.length)} of the tasks.</p>`}
    </div>
  `;
}

/** @param {{title: string, samples: Sample[], of: "cpu" | "memory", format: (value: number) => string}} props */
function LevelPlot({ title, samples, of, format }) {
  const last = samples[samples.length - 1];
  // An empty first point keeps the time axis wide while there are few samples.
  const times = [Math.min(samples[0].time - 1, last.time - SHORTEST_SECONDS), ...samples.map(({ time }) => time)];
  const values = (/** @type {keyof Level} */ key) => samples.map((sample) => sample[of][key]);
  const series = [
    { label: "Used", values: [null, ...values("used")] },
    { label: "Allocated", values: [samples[0][of].allocated, ...values("allocated")], isLimit: true },
  ];
  const now = `${format(last[of].used)} of ${format(last[of].allocated)}`;
  return html`
    <${Card} title=${title} actions=${html`<span class="muted">${now}</span>`}>
      <${Plot} label="${title}: ${now}" times=${times} series=${series} format=${format} />
    <//>
  `;
}
