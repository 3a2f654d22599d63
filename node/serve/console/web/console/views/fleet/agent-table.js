// The paged table of agents.
import { mebibytes, number, sentence, stateName } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link, setQuery } from "../../lib/router.js";
import { Icon } from "../../ui/icon.js";
import { Card, Empty, Loaded } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, Meter, None } from "../../ui/values.js";

const STATES = ["ready", "cordoned", "draining", "drained", "disk_full", "shutting_down", "disconnected", "unreachable"];

/** @type {Column<Api<"AgentSummary">>[]} */
const COLUMNS = [
  { title: "Agent", class: "wide", cell: ({ id, name }) => html`<a href=${link.agent(id)}>${name}</a>` },
  { title: "State", cell: (agent) => html`<${AgentBadges} ...${agent} />` },
  { title: "Site", cell: ({ site }) => (site ? html`<a href=${link.site(site)}>${site}</a>` : html`<${None} />`) },
  { title: "Gossip", class: "optional", cell: ({ gossip }) => gossip ?? html`<${None} />` },
  { title: "CPUs allocated", cell: ({ cpus }) => html`<${Meter} value=${cpus.allocated} total=${cpus.total} />` },
  {
    title: "Memory allocated",
    class: "optional",
    cell: ({ memory }) => html`<${Meter} value=${memory.allocated} total=${memory.total} format=${mebibytes} />`,
  },
  { title: "Tasks", class: "number", cell: ({ tasks }) => number(tasks) },
  { title: "Version", class: "optional", cell: ({ version }) => version },
];

/** @param {Api<"AgentSummary">} agent */
export function AgentBadges({ state, status }) {
  return html`
    <${Badge} state=${state} tone=${state === "disk_full" ? "bad" : undefined} />
    ${status !== "connected" && status !== state && html` <${Badge} state=${status} />`}
  `;
}

/** @param {{filters: Query}} props */
export function AgentTable({ filters }) {
  /** @type {Resource<Api<"AgentList">>} */
  const list = usePage("agents", { sort: "name", ...filters });
  const options = [["", "All states"], ...STATES.map((state) => [state, sentence(stateName(state))])];
  const controls = !filters.q && html`
    <${SearchBox} label="Search agents and sites" />
    <${Filter} label="State" name="status" options=${options} />
    ${filters.site && html`
      <button aria-label="Remove the filter for site ${filters.site}" onClick=${() => setQuery({ site: null })}>
        Site ${filters.site}<${Icon} name="close" />
      </button>
    `}
  `;
  return html`
    <${Card} actions=${controls} flush>
      <${Loaded} resource=${list}>${(/** @type {Api<"AgentList">} */ { agents, total }) => html`
        <${Table} label="Agents" columns=${COLUMNS} rows=${agents} rowKey=${(/** @type {Api<"AgentSummary">} */ { id }) => id}
          empty=${html`<${Empty} title="No agent matches"><p>Change the search or the filters.</p><//>`} />
        <${Pager} total=${total} />
      `}<//>
    <//>
  `;
}
