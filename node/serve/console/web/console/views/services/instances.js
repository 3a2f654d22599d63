// The instances of a service, their failures and their logs.
import { plural, shortId, stateName } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link, setQuery, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Card, Empty } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, None, Time } from "../../ui/values.js";
import { useEffect } from "../../vendor/preact.js";
import { LogViewer } from "../tasks/logs.js";

/** @param {{task?: string, isRunning?: boolean, log?: string}} props */
function TaskLinks({ task, isRunning, log }) {
  return task && html`
    <span class="task-links">
      ${can("GET tasks/{task}/logs") && html`<a href=${link.task(task, { tab: "logs", log })}>Logs</a>`}
      ${isRunning && can("GET tasks/{task}/terminal") && html`<a href=${link.task(task, { tab: "terminal" })}>Terminal</a>`}
    </span>
  `;
}

/** @type {Column<Api<"InstanceStatus">>[]} */
const INSTANCES = [
  { title: "Index", class: "number", cell: ({ index }) => index ?? html`<${None} />` },
  {
    title: "Instance",
    class: "wide",
    cell: ({ id, tasks, outdated, check_failure: failure }) => html`
      <div class="instance-tasks">
        ${tasks.length > 0 ? tasks.map((task) => html`<a href=${link.task(task)} title=${task}>${shortId(task)}</a>`) : id}
        ${outdated && html`<${Badge} state="old version" />`}
      </div>
      ${failure && html`<div class="bad toned">${failure}</div>`}
    `,
  },
  { title: "Health", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Agent", cell: ({ agent }) => (can("GET agents") ? html`<a href=${link.agent(agent)}>${agent}</a>` : agent) },
  { title: "Addresses", cell: ({ addresses }) => (addresses.length > 0 ? addresses.map((one) => html`<div class="mono">${one}</div>`) : html`<${None} />`) },
  { title: "Started", class: "number optional", cell: ({ started }) => html`<${Time} at=${started} />` },
  { title: "Open", cell: ({ tasks, started }) => html`<${TaskLinks} task=${tasks.at(0)} isRunning=${Boolean(started)} />` },
];

/** @param {{service: Api<"ServiceStatus">}} props */
export function Instances({ service: { service, instances, unlisted, pending, wanted } }) {
  const empty = html`<${Empty} title="No instance is running">${wanted === 0 && "The service is suspended or has completed. Scale it up to start it."}<//>`;
  return html`
    <${Card} title="Instances" actions=${pending > 0 && html`<${Badge} state="${pending} pending" tone="warning" />`} flush>
      <${Table} label="Instances" columns=${INSTANCES} rows=${instances} empty=${empty}
        rowKey=${(/** @type {Api<"InstanceStatus">} */ row) => row.id} />
      ${unlisted > 0 && html`<p class="pager"><a href=${link.service(service, { tab: "tasks" })}>${plural(unlisted, "more instance")}</a></p>`}
    <//>
  `;
}

/** @type {Column<Api<"TaskFailure">>[]} */
const FAILURES = [
  { title: "Task", cell: ({ task }) => html`<a href=${link.task(task, { tab: "timeline" })} title=${task}>${shortId(task)}</a>` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Message", class: "wide", cell: ({ message }) => message },
  { title: "Ended", class: "number", cell: ({ time }) => html`<${Time} at=${time} />` },
  { title: "Open", cell: ({ task }) => html`<${TaskLinks} task=${task} log="stderr" />` },
];

/** @param {{failures: Api<"TaskFailure">[]}} props */
export function Failures({ failures }) {
  return failures.length > 0 && html`<${Card} title="Recent failures" flush><${Table} label="Recent failures" columns=${FAILURES} rows=${failures} /><//>`;
}

/** @param {{service: Api<"ServiceStatus">}} props The logs of the instance or the failed task in the URL's `task`. */
export function InstanceLogs({ service: { instances, failures } }) {
  const states = new Map(instances.flatMap(({ tasks, state }) => tasks.map((task) => [task, state])));
  for (const { task, state } of failures) states.set(task, stateName(state));
  const { task: selected, log } = useQuery();
  const task = selected ?? [...states.keys()].at(0);
  const hasFailed = failures.some((failure) => failure.task === task);
  // The first selection stays when its instance is replaced.
  useEffect(() => void (task && !selected && setQuery({ task, log: hasFailed ? "stderr" : log })), [task, selected]);
  if (!task) return html`<${Card}><${Empty} title="No logs yet">No instance has started.<//><//>`;
  if (!states.has(task)) states.set(task, "ended");
  const onChange = (/** @type {{currentTarget: HTMLSelectElement}} */ event) => setQuery({ task: event.currentTarget.value });
  return html`
    <label class="row">
      Instance
      <select value=${task} onChange=${onChange}>${[...states].map(([id, state]) => html`<option value=${id}>${shortId(id)} (${state})</option>`)}</select>
    </label>
    <${LogViewer} key=${task} task=${task} />
  `;
}
