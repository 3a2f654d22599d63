// One agent: its properties, allocation, usage, tasks and volumes.
import { path } from "../../lib/api.js";
import { bytes, mebibytes } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Loaded, Notice, Page } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Facts, Meter, None, Time } from "../../ui/values.js";
import { TaskTable } from "../tasks/table.js";
import { HostTerminal } from "../tasks/terminal.js";
import { UsagePlots } from "../tasks/usage.js";
import { AgentActions } from "./agent-actions.js";
import { AgentBadges, AgentTable } from "./agent-table.js";
import { DrainProgress } from "./drain.js";
import { AgentHistory } from "./history.js";
import { PowerLoss } from "./loss.js";

/** @type {Column<Api<"AgentVolume">>[]} */
const VOLUMES = [
  { title: "Volume", class: "wide", cell: ({ volume }) => volume },
  { title: "Path", cell: (volume) => html`<code>${volume.path}</code>` },
  { title: "Role", cell: ({ role }) => role ?? html`<${None} />` },
  { title: "Shared", cell: ({ shared }) => (shared ? "yes" : "no") },
  { title: "Size", class: "number", cell: ({ size_mib: size }) => mebibytes(size) },
];

/** @type {Column<Api<"NamedVolume">>[]} */
const NAMED = [
  { title: "Name", cell: ({ name }) => name },
  { title: "Used by", class: "wide", cell: ({ used_by: users }) => users.join(", ") || html`<${None} />` },
  {
    title: "Actions",
    cell: ({ name, used_by: users }) => users.length === 0 && html`
      <${Action} label="Remove" small needs="POST named-volumes/{volume}/remove" confirm="Remove ${name}" done="Removed ${name}"
        change=${() => ({ route: path`named-volumes/${name}/remove` })} />
    `,
  },
];

/** @type {Column<Api<"KeptVolume">>[]} */
const KEPT = [
  { title: "Service", class: "wide", cell: ({ service, index }) => (typeof index === "number" ? `${service} #${index}` : service) },
  { title: "Path", cell: (volume) => html`<code>${volume.path}</code>` },
  {
    title: "Actions",
    cell: ({ service }) => html`
      <${Action} label="Remove" small needs="POST named-volumes/{volume}/remove" confirm="Remove all volumes of ${service}" done="Removed the volumes of ${service}"
        change=${() => ({ route: path`named-volumes/${service}/remove` })} />
    `,
  },
];

/** The expiry of a trash entry that only a user purges. */
const NEVER = 2 ** 32 - 1;

/** @type {Column<Api<"TrashEntry">>[]} */
const TRASH = [
  { title: "Entry", cell: ({ id }) => html`<code>${id}</code>` },
  { title: "Service", class: "wide", cell: ({ service }) => service },
  { title: "Reason", cell: ({ reason, diverged }) => (diverged ? "diverged" : reason) },
  { title: "Size", class: "number", cell: ({ size_bytes: size }) => bytes(size) },
  { title: "Expires", cell: ({ expires }) => (expires === NEVER ? "never" : html`<${Time} at=${expires} />`) },
];

/** @param {{name: string}} props A name or an id. */
export function Agent({ name }) {
  /** @type {Resource<Api<"AgentDetail">>} */
  const detail = useResource(path`agents/${name}`);
  const agent = detail.data?.agent;
  return html`
    <${Page} title=${agent?.name ?? name} parent=${{ title: "Agents", href: href("agents") }}
      status=${agent && html`<${AgentBadges} ...${agent} />`} actions=${agent && html`<${AgentActions} ...${agent} />`}>
      <${Loaded} resource=${detail}>${(/** @type {Api<"AgentDetail">} */ data) => html`<${Details} ...${data} />`}<//>
      ${detail.error?.status === 409 && html`<${AgentTable} filters=${{ q: name }} />`}
    <//>
  `;
}

/** @param {Api<"AgentDetail">} detail */
function Details(detail) {
  const { agent, progress, volumes } = detail;
  const { id, cpus, memory, disk } = agent;
  /** @type {Resource<Api<"NamedVolumeList">>} */
  const all = useResource("named-volumes");
  const named = all.data?.named_volumes.filter((volume) => volume.agent_id === id) ?? [];
  const kept = all.data?.kept_volumes?.filter((volume) => volume.agent_id === id) ?? [];
  /** @type {Resource<Api<"TrashList">>} */
  const trash = useResource(agent.status === "connected" ? "trash" : null, { agent: id }, { every: 30_000 });
  const entries = trash.data?.entries ?? [];
  return html`
    <${Condition} ...${agent} />
    ${progress && html`<${DrainProgress} agent=${agent} progress=${progress} />`}
    <div class="columns">
      <${Properties} ...${detail} />
      <${Card} title="Allocation">
        <div class="stack">
          <${Meter} title="CPUs" value=${cpus.allocated} total=${cpus.total} />
          <${Meter} title="Memory" value=${memory.allocated} total=${memory.total} format=${mebibytes} />
          <${Meter} title="Disk" value=${disk.allocated} total=${disk.total} format=${mebibytes} />
        </div>
      <//>
    </div>
    ${agent.status === "connected" && agent.tasks > 0 && html`<${UsagePlots} query=${{ agent: id }} />`}
    <${TaskTable} filters=${{ agent: id }} />
    ${agent.status === "connected" && can("GET agents/{agent}/terminal") && html`<${HostTerminal} key=${id} agent=${id} />`}
    ${agent.status === "connected" && can("GET agents/{agent}/usage-history") && html`<${AgentHistory} id=${id} />`}
    ${agent.status === "connected" && html`<${PowerLoss} key=${agent.state} subject="agent" selector=${id} />`}
    ${volumes.length > 0 && html`<${Card} title="Volumes" flush><${Table} label="Volumes" columns=${VOLUMES} rows=${volumes} /><//>`}
    ${named.length > 0 && html`<${Card} title="Named volumes" flush><${Table} label="Named volumes" columns=${NAMED} rows=${named} /><//>`}
    ${kept.length > 0 && html`<${Card} title="Volumes of stopped services" flush><${Table} label="Volumes of stopped services" columns=${KEPT} rows=${kept} /><//>`}
    ${entries.length > 0 && html`<${Card} title="Trash" flush><${Table} label="Trash" columns=${TRASH} rows=${entries} /><//>`}
  `;
}

/** @param {Api<"AgentSummary">} agent Explains why it accepts no new task. */
function Condition({ status, state, disk_full: isFull, disk_read_only: isReadOnly }) {
  /** @type {[boolean, Tone, string, string][]} */
  const conditions = [
    [status === "unreachable", "bad", "This agent is unreachable", "Its lease has expired, so its tasks count as unreachable. They may return with it. If the machine is lost, mark the agent as gone."],
    [status === "disconnected", "warning", "This agent is disconnected", "Its tasks count as running until its lease expires."],
    [isFull || isReadOnly, "bad", `This agent's disk is ${isFull ? "full" : "read-only"}`, "It accepts no new task until it can write."],
    [state === "shutting_down", "warning", "This agent's machine is shutting down", "The agent is stopping its tasks."],
    [state === "cordoned", "warning", "This agent is cordoned", "It accepts no new task. Its tasks keep running."],
  ];
  return conditions.map(([holds, tone, title, text]) => holds && html`<${Notice} tone=${tone} title=${title}><p>${text}</p><//>`);
}

/** @param {Api<"AgentDetail">} detail */
function Properties({ agent, registered, master_name: master }) {
  const mono = (/** @type {string | null} */ text) => text && html`<span class="mono">${text}</span>`;
  const attributes = agent.attributes.map(({ name, value }) => html`<li><code>${name}: ${value}</code></li>`);
  const wide = [
    ["Id", mono(agent.id)],
    ["Attributes", attributes.length > 0 && html`<ul class="attributes">${attributes}</ul>`],
  ];
  return html`
    <${Card} title="Properties">
      <div class="stack">
        <${Facts} items=${[
          ["Address", mono(agent.http)],
          ["Site", agent.site && html`<a href=${link.site(agent.site)}>${agent.site}</a>`],
          ["Fault domain", agent.domain],
          ["Gossip", agent.gossip && html`<${Badge} state=${agent.gossip} />`],
          ["Connected to", master],
          ["Version", agent.version],
          ["Registered", html`<${Time} at=${registered} />`],
        ]} />
        <div class="wide-facts"><${Facts} items=${wide} /></div>
        <details class="agent-resources">
          <summary>All resources and reservations</summary>
          <pre class="prewrap">${agent.resources.replaceAll("; ", "\n")}</pre>
        </details>
      </div>
    <//>
  `;
}
