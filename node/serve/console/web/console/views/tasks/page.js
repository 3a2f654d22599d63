// The page of one task.
import { path, post } from "../../lib/api.js";
import { duration, mebibytes, number, sentence, shortId } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Loaded, Notice, Page, Tabs } from "../../ui/layout.js";
import { Facts, Time } from "../../ui/values.js";
import { Files } from "./files.js";
import { LogViewer } from "./logs.js";
import { AgentLink, Owner, TaskBadge, exitText } from "./state.js";
import { TaskTable } from "./table.js";
import { TaskTerminal } from "./terminal.js";
import { Timeline } from "./timeline.js";
import { UsagePlots } from "./usage.js";

/** @typedef {Api<"TaskSummary">} Task */

const PARENT = { title: "Tasks", href: href("tasks") };

/** @param {Task} task The routes of a task find one that waits only without the parameter `framework`. */
const frameworkOf = ({ state, framework }) => (state === "WAITING" ? undefined : framework);

/** @param {Record<string, string>} props */
export function TaskPage({ id }) {
  const { framework } = useQuery();
  return html`<${Lookup} key="${framework}/${id}" id=${id} framework=${framework} />`;
}

/** @param {{id: string, framework?: string}} props */
function Lookup({ id, framework }) {
  // Unlike `tasks/{task}`, the list also has a task that waits for resources.
  /** @type {Resource<Api<"TaskList">>} */
  const list = useResource("tasks", { name: id, framework, all: true, order: "newest", limit: 50 });
  const tasks = list.data?.tasks ?? [];
  const task = tasks.every((one) => one.id === id && one.framework === tasks[0].framework) ? tasks[0] : undefined;
  const content = () => {
    if (task) return html`<${Details} task=${task} />`;
    if (tasks.length > 0) return html`<${Notice}>Select one of the tasks that match this name.<//><${TaskTable} filters=${{ name: id, framework, all: true }} />`;
    // The list lacks a task that was killed while it waited, and a run that an agent started by itself.
    return html`<${Sections} id=${id} isRunning=${false} />`;
  };
  return html`
    <${Page} title=${shortId(id)} summary=${shortId(id) !== id && html`<span class="mono prewrap">${id}</span>`} parent=${PARENT} status=${task && html`<${TaskBadge} task=${task} />`}
      actions=${task && !task.terminal && html`<${Kill} ...${task} />`}>
      <${Loaded} resource=${list}>${content}<//>
    <//>
  `;
}

/** @param {Task} task */
function Kill(task) {
  const [{ id, service }, framework] = [task, frameworkOf(task)];
  const run = (/** @type {FormData} */ form) => {
    /** @type {Api<"KillTask">} */
    const body = form.get("grace") ? { grace: Number(form.get("grace")) } : {};
    return post(path`tasks/${id}/kill`, body, { framework });
  };
  return html`
    <${Action} label="Kill" kind="danger" needs="POST tasks/{task}/kill" confirm="Kill ${id}?" run=${run} done="Kill requested">
      <p>The task receives SIGTERM, and SIGKILL after its grace period.${service && ` The service ${service} starts a replacement.`}</p>
      <label class="field">Grace period in seconds<input name="grace" type="number" min="0" step="any" placeholder="The task's own" /></label>
    <//>
  `;
}

/** @param {{task: Task}} props */
function Details({ task }) {
  const [{ id, state, terminal, message }, framework] = [task, frameworkOf(task)];
  const isRunning = state === "TASK_RUNNING" || state === "TASK_KILLING";
  const hasFailed = terminal && state !== "TASK_FINISHED" && state !== "TASK_KILLED";
  const showsMessage = hasFailed || task.healthy === false || state === "TASK_UNREACHABLE";
  return html`
    ${showsMessage && message && html`<${Notice} tone="bad">${sentence(message)}<//>`}
    ${state === "WAITING" && html`<${Notice} tone="warning">The task is waiting for resources. Its timeline shows why.<//>`}
    <div class="task-page">
      <div class="stack"><${Sections} id=${id} framework=${framework} isRunning=${isRunning} /></div>
      <div class="stack">
        <${Card} title="Details"><${Facts} items=${factsOf(task)} /><//>
        ${isRunning && html`<${UsagePlots} query=${{ name: `${framework}/${id}` }} />`}
      </div>
    </div>
  `;
}

/** @param {{id: string, framework?: string, isRunning: boolean}} props */
function Sections({ id, framework, isRunning }) {
  const target = { task: id, framework };
  const tabs = [
    can("GET tasks/{task}/logs") && { id: "logs", title: "Logs", content: () => html`<${LogViewer} ...${target} />` },
    can("GET tasks/{task}/files") && { id: "files", title: "Files", content: () => html`<${Files} ...${target} />` },
    can("GET tasks/{task}/terminal") && {
      id: "terminal",
      title: "Terminal",
      content: () => html`<${TaskTerminal} ...${target} isRunning=${isRunning} />`,
    },
    { id: "timeline", title: "Timeline", content: () => html`<${Timeline} ...${target} />` },
  ];
  return html`<${Tabs} tabs=${tabs} />`;
}

/**
 * @param {Task} task
 * @returns {[string, Children][]}
 */
function factsOf(task) {
  const { allocation, exit, healthy, start_time: start, end_time: end } = task;
  const ports = /ports[^:]*:\[([^\]]*)\]/.exec(task.resources)?.[1].replace(/\b(\d+)-\1\b/g, "$1");
  return [
    [(task.service && "Service") || (task.job && "Job") || "Framework", html`<${Owner} task=${task} />`],
    ["Agent", html`<${AgentLink} task=${task} />`],
    ["Index", task.index],
    ["Health", typeof healthy === "boolean" && !task.terminal && (healthy ? "Healthy" : "Unhealthy")],
    ["Started", start ? html`<${Time} at=${start} />` : null],
    ["Ended", end ? html`<${Time} at=${end} />` : null],
    ["Duration", start && end ? duration(Math.max(0, end - start)) : null],
    ["Result", exit && sentence(exitText(exit))],
    ["CPUs", number(allocation.cpus)],
    ["Memory", mebibytes(allocation.mem)],
    ["Disk", allocation.disk > 0 && mebibytes(allocation.disk)],
    ["Ports", ports],
  ];
}
