// One job: its problems, definition, runs, logs and dependencies.
import { path } from "../../lib/api.js";
import { dateTime, duration, number, sentence, stateName } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link } from "../../lib/router.js";
import { Card, Loaded, Message, Notice, Page, Tabs } from "../../ui/layout.js";
import { ProblemNotices } from "../../ui/problems.js";
import { Table } from "../../ui/table.js";
import { Badge, Facts, Time } from "../../ui/values.js";
import { JobActions, PausedNotice } from "./actions.js";
import { Dependencies } from "./graph.js";
import { RunLogs } from "./logs.js";
import { Runs } from "./runs.js";
import { JobBadge, triggerOf } from "./values.js";

const NEXT_TIMES = 5;

/** @type {Column<Api<"JobAgent">>[]} */
const AGENTS = [
  { title: "Agent", cell: ({ agent, host }) => host ?? agent },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Last time", cell: ({ taken }) => html`<${Time} at=${taken} />` },
  { title: "Problem", class: "wide", cell: ({ problem }) => problem },
];

/** @param {Record<string, string>} props */
export function JobPage({ name }) {
  /** @type {Resource<Api<"JobHistory">>} */
  const history = useResource(path`jobs/${name}/runs`, { count: NEXT_TIMES });
  /** @type {Resource<Api<"Detail">>} */
  const status = useResource(path`status/job:${name}`);
  /** @type {Resource<Api<"Specs">>} */
  const specs = useResource(path`specs/${name}`, {}, { every: 10_000 });
  const [current, definition] = [history.data, specs.data?.document.job?.[name]];
  const canRerun = Object.values(definition?.parameters ?? {}).every((value) => typeof value === "string");
  const tabs = (/** @type {Api<"JobHistory">} */ job) => [
    {
      id: "overview",
      title: "Overview",
      content: () => html`
        <div class="columns">
          <${Details} job=${job} definition=${definition} />
          ${job.upcoming.length > 0 && !job.paused && html`<${Upcoming} times=${job.upcoming} />`}
        </div>
        <${Runs} job=${job} canRerun=${canRerun} />
        ${job.agents.length > 0 && html`<${Card} title="Agents that schedule it" flush><${Table} label="Agents" columns=${AGENTS} rows=${job.agents} /><//>`}
      `,
    },
    { id: "logs", title: "Logs", content: () => html`<${RunLogs} job=${job} canRerun=${canRerun} />` },
    { id: "dependencies", title: "Dependencies", content: () => html`<${Dependencies} job=${name} />` },
  ];
  return html`
    <${Page} title=${name} parent=${{ title: "Jobs", href: href("jobs") }} summary=${definition?.description}
      status=${current && html`<${JobBadge} state=${current.state} />`}
      actions=${current && (specs.data || specs.error) && html`<${JobActions} job=${current} definition=${definition} />`}>
      ${current?.paused && html`<${PausedNotice} />`}
      ${status.data && html`<${Problems} ...${status.data} />`}
      <${Loaded} resource=${history}>${(/** @type {Api<"JobHistory">} */ job) => html`<${Tabs} tabs=${tabs(job)} />`}<//>
    <//>
  `;
}

/** @param {Api<"Detail">} status */
function Problems({ problems, job }) {
  const placement = job?.placement?.feasible === 0 ? job.placement : null;
  return html`
    <${ProblemNotices} problems=${problems.filter(({ condition }) => !placement || condition !== "job_unplaceable")} />
    ${placement && html`
      <${Notice} tone=${placement.permanent ? "bad" : "warning"} title="No agent can start a run${placement.permanent ? "" : " now"}">
        ${placement.agents === 0 && html`<p>The cluster has no agents.</p>`}
        ${placement.reasons.map(({ message, agents }) => html`
          <p><${Message} text=${sentence(message)} />${agents > 0 && ` (${number(agents)} of ${number(placement.agents)} agents)`}</p>
        `)}
      <//>
    `}
  `;
}

/** @param {{job: Api<"JobHistory">, definition?: Api<"Job">}} props */
function Details({ job, definition }) {
  const { command = [], args = [], image, cpus, memory, timeout, retries, overlap, owner } = definition ?? {};
  const line = [command, args].flat().join(" ");
  const { count, median, "95thPercentile": slow } = job.histogram;
  const parents = job.parents.map((parent, at) => html`${at > 0 && ", "}<a href=${link.job(parent)}>${parent}</a>`);
  /** @type {[string, Children][]} */
  const items = [
    job.schedule ? ["Schedule", triggerOf(job)] : ["Runs after", parents],
    ["Times left", job.left || null],
    ["Site", job.site],
    ["Succeeded", number(job.successes)],
    ["Failed", number(job.errors)],
    ["Median duration", count > 0 && duration(median)],
    ["95th percentile", count > 0 && duration(slow)],
    ["Image", typeof image === "string" ? image : image?.name],
    ["CPUs", cpus],
    ["Memory", memory],
    ["Timeout", timeout],
    ["Retries", retries],
    ["Overlap", overlap && stateName(overlap)],
    ["Owner", owner],
  ];
  return html`<${Card} title="Details"><div class="stack"><${Facts} items=${items} />${line && html`<pre class="prewrap">${line}</pre>`}</div><//>`;
}

/** @param {{times: number[]}} props */
function Upcoming({ times }) {
  return html`
    <${Card} title="Next runs">
      <ul class="job-times">${times.map((time) => html`<li>${dateTime(time)}<span class="muted"><${Time} at=${time} /></span></li>`)}</ul>
    <//>
  `;
}
