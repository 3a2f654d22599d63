// The paged list of tasks.
import { mebibytes, number, shortId } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, link, useQuery } from "../../lib/router.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Time } from "../../ui/values.js";
import { AgentLink, Owner, TaskBadge, exitText } from "./state.js";

/** @type {[string, string][]} */
const STATES = [
  ["", "Active"],
  ["all", "Active and ended"],
  ["running", "Running"],
  ["staging", "Staging"],
  ["waiting", "Waiting"],
  ["unreachable", "Unreachable"],
  ["finished", "Finished"],
  ["failed", "Failed"],
  ["killed", "Killed"],
  ["lost", "Lost"],
];

/** @type {Column<Api<"TaskSummary">>[]} */
const COLUMNS = [
  { title: "Task", class: "wide task-id", cell: ({ id, framework }) => html`<a href=${link.task(id, { framework })} title=${id}>${shortId(id)}</a>` },
  {
    title: "State",
    cell: (task) => html`<${TaskBadge} task=${task} />${task.exit && html` <span class="muted">${exitText(task.exit)}</span>`}`,
  },
  { title: "Owner", class: "optional", cell: (task) => html`<${Owner} task=${task} />` },
  { title: "Agent", cell: (task) => html`<${AgentLink} task=${task} />` },
  { title: "CPUs", class: "number optional", cell: ({ allocation }) => number(allocation.cpus) },
  { title: "Memory", class: "number optional", cell: ({ allocation }) => mebibytes(allocation.mem) },
  { title: "Started", class: "number", cell: (task) => html`<${Time} at=${task.start_time} />` },
];

/** @param {{filters?: Query}} props `filters` are parameters of `GET tasks`. The URL adds `q`, `state` and `page`. */
export function TaskTable({ filters = {} }) {
  const { q, state } = useQuery();
  const selected = state === "all" ? { all: true } : { state };
  /** @type {Resource<Api<"TaskList">>} */
  const list = usePage("tasks", { order: "newest", ...selected, ...filters });
  const columns = COLUMNS.filter(({ title }) => title !== "Agent" || !filters.agent);
  const controls = html`
    <${SearchBox} label="Search tasks" />
    <${Filter} label="State" name="state" options=${STATES} />
    <span class="muted grow task-count" role="status">${list.data && `${number(list.data.total)} found`}</span>
  `;
  const empty = q || state
    ? html`<${Empty} title="No matching tasks"><p>Change the search or the state.</p><//>`
    : html`<${Empty} title="No active tasks"><p>Services, jobs and <code>shoal run</code> start tasks.</p><//>`;
  return html`
    <${Card} actions=${controls} flush>
      <${Loaded} resource=${list}>${(/** @type {Api<"TaskList">} */ { tasks, total }) => html`
        <${Table} label="Tasks" columns=${columns} rows=${tasks} empty=${empty}
          rowKey=${(/** @type {Api<"TaskSummary">} */ task) => `${task.framework}/${task.id}/${task.launch}`} />
        <${Pager} total=${total} />
      `}<//>
    <//>
  `;
}

export function TaskList() {
  const { name, agent, framework } = useQuery();
  const given = Object.entries({ name, agent, framework }).filter(([, value]) => value);
  const summary = given.length > 0 && html`
    Filtered by ${given.map((pair) => pair.join(" ")).join(" and ")}. <a href=${href("tasks")}>Show all</a>
  `;
  return html`<${Page} title="Tasks" summary=${summary}><${TaskTable} filters=${Object.fromEntries(given)} /><//>`;
}
