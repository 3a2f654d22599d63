// The overview: active faults and problems first, then counts, capacity and recent changes.
import { mebibytes, number, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useResource } from "../lib/live.js";
import { href, link, setQuery, useQuery } from "../lib/router.js";
import { can } from "../lib/session.js";
import { Icon } from "../ui/icon.js";
import { Card, Empty, Loaded, Notice, Page } from "../ui/layout.js";
import { byCause, ProblemList, WaitNotice } from "../ui/problems.js";
import { Table } from "../ui/table.js";
import { Badge, Bar, Meter, Time, toneOf } from "../ui/values.js";
import { ActiveFaults } from "./chaos/faults.js";

const FIRST_PROBLEMS = 8;
/** @type {Record<string, string | undefined>} */
const ACTIONS = { start: "Create", scale: "Scale", restart: "Update", stop: "Remove" };

/** @type {Column<Api<"RecentChange">>[]} */
const CHANGES = [
  {
    title: "Service",
    class: "wide",
    cell: ({ service, action, others }) => html`
      ${action === "stop" ? service : html`<a href=${link.service(service)}>${service}</a>`}
      ${others > 0 && html`<span class="muted"> and ${others} more</span>`}
    `,
  },
  { title: "Change", cell: ({ action }) => ACTIONS[action] ?? action },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Started", class: "number", cell: ({ time }) => html`<${Time} at=${time} />` },
];

export function Overview() {
  /** @type {Resource<Api<"ClusterSummary">>} */
  const summary = useResource("overview");
  const deploy = can("POST apply") && html`<a class="button primary" href=${href("deploy")}><${Icon} name="plus" />Deploy</a>`;
  return html`
    <${Page} title="Overview" actions=${deploy}>
      <${ActiveFaults} hideIfEmpty />
      <${Loaded} resource=${summary}>${(/** @type {Api<"ClusterSummary">} */ data) => html`
        <${WaitNotice} problems=${data.problems} />
        <${Problems} ...${data} />
        <${Counts} ...${data} />
        <div class="columns">
          <${Card} title="Recent changes" flush>
            <${Table} label="Recent changes" columns=${CHANGES} rows=${data.changes}
              empty=${html`<${Empty} title="No recent deployments"><p>Deploy a service here, or with <code>shoal apply FILE</code>.</p><//>`} />
          <//>
          ${data.capacity && html`<${Capacity} ...${data.capacity} />`}
        </div>
      `}<//>
    <//>
  `;
}

/** @param {Api<"ClusterSummary">} summary */
function Problems({ problems, problem_count: total, cause_count: causes }) {
  const showsAll = useQuery().problems === "all";
  if (total === 0) return html`<${Notice} tone="good" title="No problems" />`;
  const groups = byCause(problems);
  const isLong = groups.length > FIRST_PROBLEMS;
  const toggle = html`<button class="small" onClick=${() => setQuery({ problems: showsAll ? null : "all" })}>Show ${showsAll ? "fewer" : "more"}</button>`;
  return html`
    <${Card} title=${plural(causes || total, "problem")} actions=${isLong && toggle} flush>
      <${ProblemList} groups=${showsAll ? groups : groups.slice(0, FIRST_PROBLEMS)} />
      ${(showsAll || !isLong) && total > problems.length && html`
        <p class="pager muted"><code>shoal status</code> lists ${number(total - problems.length)} more causes and effects.</p>
      `}
    <//>
  `;
}

/** @typedef {{name: string, value: number, tone: Tone, url: string}} Share */

/** @param {Api<"ClusterSummary">} summary */
function Counts({ services, jobs, nodes }) {
  /** @type {(route: string, counts: Record<string, number>) => Share[]} */
  const byState = (route, counts) => Object.entries(counts).map(([name, value]) => {
    return { name, value, tone: name === "scheduled" ? "good" : toneOf(name), url: href(route, { state: name }) };
  });
  /** @type {(route: string, names: string[], good: number, total: number) => Share[]} */
  const split = (route, names, good, total) => [
    { name: names[0], value: good, tone: "good", url: href(route) },
    { name: names[1], value: total - good, tone: "warning", url: href(route) },
  ];
  return html`
    <div class="tiles">
      <${Tile} title="Services" route="services" shares=${byState("services", services)} />
      <${Tile} title="Jobs" route="jobs" shares=${byState("jobs", jobs)} />
      ${nodes && html`
        <${Tile} title="Agents" route="agents" shares=${split("agents", ["ready", "not ready"], nodes.agents_ready, nodes.agents)} />
        <${Tile} title="Masters" route="masters" shares=${split("masters", ["alive", "missing"], nodes.masters_alive, nodes.masters)}
          note=${nodes.leader ? `leader ${nodes.leader}` : "no leader"} />
      `}
    </div>
  `;
}

/** @param {{title: string, route: string, shares: Share[], note?: string}} props */
function Tile({ title, route, shares, note }) {
  const order = ["good", "busy", "warning", "bad", "neutral"];
  const shown = shares.filter(({ value }) => value > 0).sort((a, b) => order.indexOf(a.tone) - order.indexOf(b.tone));
  const total = shown.reduce((sum, { value }) => sum + value, 0);
  return html`
    <section class="card tile">
      <h2><a href=${href(route)}><${Icon} name=${route} />${title}</a></h2>
      <p><span class="tile-number">${number(total)}</span><span class="muted">${note}</span></p>
      <${Bar} total=${total} segments=${shown} label=${shown.map(({ name, value }) => `${value} ${name}`).join(", ") || "none"} />
      <ul class="legend">${shown.map(({ name, value, tone, url }) => html`<li class=${tone}><a href=${url}>${number(value)} ${name}</a></li>`)}</ul>
    </section>
  `;
}

/** @param {Api<"Capacity">} capacity */
function Capacity({ cpus, memory, disk, tasks }) {
  return html`
    <${Card} title="Capacity" actions=${html`<a href=${href("tasks")}>${plural(tasks, "task")}</a>`}>
      <div class="stack">
        <${Meter} title="CPUs" value=${cpus.allocated} total=${cpus.total} />
        <${Meter} title="Memory" value=${memory.allocated} total=${memory.total} format=${mebibytes} />
        <${Meter} title="Disk" value=${disk.allocated} total=${disk.total} format=${mebibytes} />
        <p class="muted">Allocated to tasks on connected agents.</p>
      </div>
    <//>
  `;
}
