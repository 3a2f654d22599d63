// What a service runs, and where it is reachable.
import { path } from "../../lib/api.js";
import { mebibytes, number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link } from "../../lib/router.js";
import { Card } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Facts, Time } from "../../ui/values.js";
import { Health, projectOf } from "./list.js";

const LISTED_ADDRESSES = 3;

/** @param {{service: Api<"ServiceStatus">, entry?: Api<"ServiceEntry">}} props */
export function Summary({ service, entry }) {
  /** @type {Resource<Api<"AutoscalingList">>} */
  const all = useResource(entry?.scaling === "autoscaled" ? "scaling" : null);
  const range = all.data?.services.find((one) => one.service === service.service);
  const scaling = range ? `Autoscaling, ${range.min} to ${range.max}` : entry?.scaling === "system" && "One instance on each agent";
  const labels = Object.entries(entry?.labels ?? {}).map(([name, value]) => html`<code>${name}=${value}</code> `);
  const project = projectOf(service.service);
  const facts = [
    ["Healthy instances", html`<${Health} ...${service} />`],
    ["Scaling", scaling],
    ["Version", service.version],
    ["Changed", html`<${Time} at=${service.changed} />`],
    ["Per instance", entry && `${plural(entry.cpus, "CPU")} · ${mebibytes(entry.memory)}`],
    ["Project", project && html`<a href=${link.project(project)}>${project}</a>`],
    ["Site", entry?.site && html`<a href=${link.site(entry.site)}>${entry.site}</a>`],
    ["Sidecars", entry?.sidecars.join(", ") || null],
  ];
  const urls = (service.urls ?? []).map((url) => html`
    <div class="mono">${/^https?:\/\//i.test(url) ? html`<a href=${url} target="_blank" rel="noreferrer">${url}</a>` : url}</div>
  `);
  const details = [
    ["URLs", urls.length > 0 && html`<div class="row">${urls}</div>`],
    ["Image", entry?.image && html`<span class="mono">${entry.image}</span>`],
    ["Command", entry?.command && html`<span class="mono prewrap">${entry.command}</span>`],
    ["Labels", labels.length > 0 && labels],
  ];
  return html`<${Card}><div class="stack service-facts"><${Facts} items=${facts} /><${Facts} items=${details} /></div><//>`;
}

/** @param {{id: string}} props */
export function Traffic({ id }) {
  /** @type {Resource<Api<"ServiceTraffic">>} */
  const resource = useResource(path`traffic/${id}`, {}, { every: 10_000 });
  const traffic = resource.data;
  if (!traffic?.agents) return null;
  const { agents, reporting_agents: reporting, p50_seconds: p50, p99_seconds: p99 } = traffic;
  const facts = [
    ["Requests", reporting > 0 ? `${traffic.requests_per_second.toFixed(2)}/s` : "Unknown"],
    ["Errors", p50 && `${(traffic.error_rate * 100).toFixed(1)}%`],
    ["Median latency", p50 && `${(p50 * 1000).toFixed(1)} ms`],
    ["Latency, p99", p99 && `${(p99 * 1000).toFixed(1)} ms`],
    ["Reported by", reporting < agents && `${number(reporting)} of ${plural(agents, "ingress agent")}`],
  ];
  return html`<${Card} title="Traffic in the last minute"><${Facts} items=${facts} /><//>`;
}

/** @type {Column<Api<"PublishedPort">>[]} */
const PORTS = [
  { title: "Name", cell: ({ name }) => name },
  { title: "Port", class: "number", cell: ({ port }) => port },
  {
    title: "Addresses",
    class: "wide",
    cell: ({ addresses, agents, taken }) => {
      const listed = addresses.slice(0, LISTED_ADDRESSES);
      return html`
        ${listed.length > 0 ? html`<span class="mono">${listed.join(", ")}</span>` : "No agent publishes it"}
        ${agents > listed.length && html`<span class="muted"> and ${number(agents - listed.length)} more</span>`}
        ${taken.slice(0, LISTED_ADDRESSES).map(({ agent, error }) => html`<div class="warning toned">Not on ${agent}: ${error}</div>`)}
      `;
    },
  },
  { title: "Backends", class: "number", cell: ({ instances }) => number(instances) },
];

/** @param {{id: string}} props */
export function Ports({ id }) {
  /** @type {Resource<Api<"Published">>} */
  const published = useResource("published", { q: id.slice(-100) });
  const ports = published.data?.ports.filter(({ service }) => service === id) ?? [];
  return ports.length > 0 && html`<${Card} title="Published ports" flush><${Table} label="Published ports" columns=${PORTS} rows=${ports} /><//>`;
}

/** @type {Column<Api<"NetworkMember">>[]} */
const NETWORKS = [
  { title: "Network", cell: ({ network }) => network },
  { title: "Names", class: "wide", cell: ({ names }) => html`<span class="mono">${names.join(", ")}</span>` },
  { title: "Address", cell: ({ address }) => html`<span class="mono">${address}</span>` },
  { title: "Ready", class: "number", cell: ({ tasks }) => number(tasks.filter(({ ready }) => ready).length) },
];

/** @param {{id: string}} props */
export function Networks({ id }) {
  /** @type {Resource<Api<"NetworkList">>} */
  const networks = useResource("networks", { workload: id });
  const rows = networks.data?.members ?? [];
  return rows.length > 0 && html`<${Card} title="Private networks" flush><${Table} label="Private networks" columns=${NETWORKS} rows=${rows} /><//>`;
}
