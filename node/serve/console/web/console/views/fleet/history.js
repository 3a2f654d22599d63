// Plots of the past usage of a machine or a service. Agents keep it, and send it only when a page asks.
import { path } from "../../lib/api.js";
import { bytes, duration, number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link } from "../../lib/router.js";
import { Card, Empty, Loaded, Notice } from "../../ui/layout.js";
import { Plot } from "../../ui/plot.js";
import { Table } from "../../ui/table.js";
import { useState } from "../../vendor/preact.js";

const PERIODS = { "1 hour": 3600, "6 hours": 21_600, "24 hours": 86_400, "7 days": 604_800 };
const POINTS = 180;
/** Agents take a sample each minute. */
const INTERVAL_MS = 60_000;
const CPUS = new Intl.NumberFormat("en", { maximumFractionDigits: 3 }).format;
const percent = (/** @type {number} */ share) => `${number(share * 100)} %`;
const GAPS = { unreachable: "is not reachable", too_old: "runs a release that keeps no history", skipped: "was not asked, because the service has too many agents" };

/** @typedef {[title: string, format: (value: number) => string, series: import("../../ui/plot.js").Series[]]} Chart */

/** @type {Column<Api<"ServiceTotals">>[]} */
const SERVICES = [
  { title: "Service", class: "wide", cell: ({ service }) => html`<a href=${link.service(service)}>${service}</a>` },
  { title: "Mean CPUs", class: "number", cell: ({ cpus }) => CPUS(cpus) },
  { title: "Peak memory", class: "number", cell: ({ memory_bytes: memory }) => bytes(memory) },
];

/** @param {{id: string}} props */
export function AgentHistory({ id }) {
  return html`
    <${History} route=${path`agents/${id}/usage-history`}>${(/** @type {Api<"AgentHistory">} */ history) => html`
      <${Charts} times=${history.times} charts=${chartsOf(history)} />
      ${history.services.length > 0 && html`
        <${Card} title="Services in this period" flush><${Table} label="Services in this period" columns=${SERVICES} rows=${history.services} /><//>
      `}
    `}<//>
  `;
}

/** @param {{id: string}} props */
export function ServiceHistory({ id }) {
  return html`
    <${History} route=${path`services/${id}/usage-history`}>${(/** @type {Api<"ServiceHistory">} */ history) => html`
      ${history.missing.length > 0 && html`
        <${Notice} tone="warning" title="The usage on ${plural(history.missing.length, "agent")} is missing">
          ${history.missing.slice(0, 10).map(({ agent, reason }) => html`<p>Agent ${agent} ${GAPS[reason]}.</p>`)}
        <//>
      `}
      <${Charts} times=${history.times} charts=${[
        ["CPUs", CPUS, [{ label: "Used", values: history.cpus }]],
        ["Memory", bytes, [{ label: "Used", values: history.memory_bytes }]],
        ["Tasks", number, [{ label: "Running", values: history.tasks }]],
      ]} />
    `}<//>
  `;
}

/**
 * @param {Api<"AgentHistory">} history
 * @returns {Chart[]}
 */
function chartsOf({ times, host, filesystems }) {
  const total = (/** @type {number} */ value) => ({ label: "Total", values: times.map(() => value), isLimit: true });
  const named = (/** @type {Record<string, (number | null)[]>} */ all) => Object.entries(all).map(([label, values]) => ({ label, values }));
  const disks = (/** @type {"used" | "inodes_used"} */ key) => [...filesystems.map((disk) => ({ label: disk.mountpoint, values: disk[key] })), total(1)];
  return [
    ["CPUs", CPUS, [...named({ Used: host.cpus, Load: host.load }), total(host.total_cpus)]],
    ["Memory", bytes, [...named({ Used: host.memory_bytes, Swap: host.swap_bytes }), total(host.total_memory_bytes)]],
    ["Pressure", percent, named({ CPU: host.cpu_pressure, Memory: host.memory_pressure, "I/O": host.io_pressure })],
    ["Disk space", percent, disks("used")],
    ["Inodes", percent, disks("inodes_used")],
    ["Disk traffic per second", bytes, named({ Read: host.read_bytes_per_second, Written: host.written_bytes_per_second })],
    ["Network traffic per second", bytes, named({ Received: host.received_bytes_per_second, Sent: host.transmitted_bytes_per_second })],
    ["Temperature", (value) => `${number(value)} °C`, named({ Highest: host.celsius })],
  ];
}

/**
 * @template {{step_seconds: number}} T
 * @param {{route: string, children: (history: T) => Children}} props
 */
function History({ route, children }) {
  const [since, setSince] = useState(PERIODS["24 hours"]);
  /** @type {Resource<T>} */
  const history = useResource(route, { since, points: POINTS }, { every: INTERVAL_MS });
  const choose = (/** @type {Event} */ event) => setSince(Number(/** @type {HTMLSelectElement} */ (event.target).value));
  return html`
    <div class="row">
      <h2>Usage history</h2>
      <span class="muted grow">${history.data && `Each point covers ${duration(history.data.step_seconds)}.`}</span>
      <select aria-label="Period" value=${since} onChange=${choose}>
        ${Object.entries(PERIODS).map(([title, seconds]) => html`<option value=${seconds}>Last ${title}</option>`)}
      </select>
    </div>
    <${Loaded} resource=${history}>${children}<//>
  `;
}

/** @param {{times: number[], charts: Chart[]}} props Series and charts without a value are left out. */
function Charts({ times, charts }) {
  const cards = charts.flatMap(([title, format, all]) => {
    const series = all.filter(({ values }) => values.some((value) => value !== null));
    if (series.every(({ isLimit }) => isLimit)) return [];
    return [html`<${Card} key=${title} title=${title}><${Plot} label="History: ${title}" times=${times} series=${series} format=${format} dated /><//>`];
  });
  if (cards.length === 0) return html`<${Card}><${Empty} title="No usage was recorded in this period" /><//>`;
  return html`<div class="usage-plots">${cards}</div>`;
}
