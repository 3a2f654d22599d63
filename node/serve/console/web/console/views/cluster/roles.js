// The roles, with their weights and their use of their quotas.
import { path, post } from "../../lib/api.js";
import { mebibytes, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Meter } from "../../ui/values.js";

const QUOTA = "POST roles/{role}/quota";
const RESOURCES = [
  { name: "cpus", title: "CPUs", field: "CPU limit", format: number },
  { name: "mem", title: "Memory", field: "Memory limit in MiB", format: mebibytes },
  { name: "disk", title: "Disk", field: "Disk limit in MiB", format: mebibytes },
];

/** @typedef {Api<"RoleInfo">} Role */

/** @type {Column<Role>[]} */
const COLUMNS = [
  { title: "Role", class: "wide", cell: ({ role }) => html`<strong>${role}</strong>${role === "*" && html` <span class="muted">default</span>`}` },
  { title: "Weight", class: "number", cell: ({ weight }) => String(weight) },
  { title: "Frameworks", class: "number optional", cell: ({ frameworks }) => number(frameworks.length) },
  ...RESOURCES.map(({ name, title, format }) => ({
    title,
    cell: (/** @type {Role} */ { resources }) => {
      const { consumed = 0, limit = null, guarantee = null } = resources[name] ?? {};
      return html`
        ${limit === null ? format(consumed) : html`<${Meter} value=${consumed} total=${limit} format=${format} />`}
        ${guarantee !== null && html`<div class="muted">${format(guarantee)} guaranteed</div>`}
      `;
    },
  })),
];

/**
 * Replaces the limits in the form, and keeps the rest of the quota.
 * @param {Role} role
 * @param {FormData} form
 */
function setLimits({ role, resources }, form) {
  /** @type {(amount: (name: string) => unknown) => Record<string, number>} */
  const amounts = (amount) => {
    const names = [...new Set([...Object.keys(resources), ...form.keys()])];
    return Object.fromEntries(names.filter((name) => (amount(name) ?? "") !== "").map((name) => [name, Number(amount(name))]));
  };
  const limits = amounts((name) => form.get(name) ?? resources[name]?.limit);
  return post(path`roles/${role}/quota`, { guarantees: amounts((name) => resources[name]?.guarantee), limits });
}

/** @param {Role} row */
function actionsOf(row) {
  const setWeight = (/** @type {FormData} */ form) => post(path`roles/${row.role}/weight`, { weight: Number(form.get("weight")) });
  return html`
    <${Action} small label="Set weight" needs="POST roles/{role}/weight" confirm="Weight of ${row.role}" run=${setWeight} done="The weight is set">
      <label class="field">Weight<input name="weight" type="number" min="0.000001" max="1000000" step="any" required defaultValue=${row.weight} /></label>
    <//>
    ${" "}
    ${!/[*/]/.test(row.role) && html`
      <${Action} small label="Set limits" needs=${QUOTA} confirm="Quota limits of ${row.role}" done="The quota is set"
        run=${(/** @type {FormData} */ form) => setLimits(row, form)}>
        ${RESOURCES.map(({ name, field }) => html`
          <label class="field">${field}<input name=${name} type="number" min="0" step="any" placeholder="No limit" defaultValue=${row.resources[name]?.limit ?? ""} /></label>
        `)}
      <//>
    `}
  `;
}

/** @type {Column<Api<"Team">>[]} */
const TEAM_COLUMNS = [
  { title: "Prefix", cell: (team) => team.prefix },
  { title: "Roles", cell: (team) => team.roles.join(", ") },
  { title: "NFS exports", cell: (team) => team.nfs_exports?.join(", ") ?? "" },
  { title: "Highest priority", cell: (team) => number(team.max_priority) },
  { title: "Key-value bytes", cell: (team) => number(team.kv_bytes) + (team.kv_quota_bytes ? ` of ${number(team.kv_quota_bytes)}` : "") },
];

function Teams() {
  /** @type {Resource<Api<"TeamList">>} */
  const list = useResource("teams");
  return list.data?.teams.length ? html`
    <${Card} title="Teams" flush>
      <${Table} label="Teams" columns=${TEAM_COLUMNS} rows=${list.data.teams} rowKey=${(/** @type {Api<"Team">} */ team) => team.prefix} />
    <//>
  ` : null;
}

/** @type {Column<Api<"OwnedHostname">>[]} */
const HOSTNAME_COLUMNS = [
  { title: "Host name", cell: (row) => row.hostname },
  { title: "Owner", cell: (row) => row.owner },
  { title: "In use", cell: (row) => (row.in_use ? "Yes" : "No") },
];

function Hostnames() {
  /** @type {Resource<Api<"HostnameList">>} */
  const list = useResource("hostnames");
  return list.data?.hostnames.length ? html`
    <${Card} title="Host names" flush>
      <${Table} label="Host names" columns=${HOSTNAME_COLUMNS} rows=${list.data.hostnames}
        rowKey=${(/** @type {Api<"OwnedHostname">} */ row) => row.hostname} />
    <//>
  ` : null;
}

export function Roles() {
  /** @type {Resource<Api<"RoleList">>} */
  const list = usePage("roles");
  const columns = can(QUOTA) ? [...COLUMNS, { title: "Actions", cell: actionsOf }] : COLUMNS;
  return html`
    <${Page} title="Roles and quotas" summary="Roles share the cluster by their weights. A quota guarantees or limits what a role uses.">
      <${Card} actions=${html`<${SearchBox} label="Search roles" />`} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"RoleList">} */ { roles, total }) => html`
          <${Table} label="Roles" columns=${columns} rows=${roles} rowKey=${(/** @type {Role} */ row) => row.role}
            empty=${html`<${Empty} title="No roles"><p>A role appears when a workload uses it, or when it gets a weight or a quota.</p><//>`} />
          <${Pager} total=${total} />
        `}<//>
      <//>
      ${can("GET teams") && html`<${Teams} />`}
      ${can("GET hostnames") && html`<${Hostnames} />`}
    <//>
  `;
}
