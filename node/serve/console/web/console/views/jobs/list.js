// All jobs: their timeline and their dependency graph.
import { post } from "../../lib/api.js";
import { number, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Icon } from "../../ui/icon.js";
import { Card, Empty, Loaded, Page, Tabs } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { None, Time } from "../../ui/values.js";
import { PausedNotice } from "./actions.js";
import { Dependencies } from "./graph.js";
import { Axis, Lane, Legend, WindowFilter, useWindow } from "./timeline.js";
import { JobBadge, triggerOf } from "./values.js";

const STATES = ["failing", "running", "pending", "scheduled", "idle", "paused", "disabled"];

export function JobsPage() {
  /** @type {Resource<Api<"JobList">>} */
  const { data } = useResource("jobs", { limit: 0 });
  const actions = html`
    ${data && data.total > 0 && !data.paused && html`
      <${Action} label="Pause all" needs="POST jobs/pause" confirm="Pause all jobs?" done="All jobs are paused" run=${() => post("jobs/pause")}>
        <p>No new run starts until you resume the jobs, and scheduled times are skipped. Active runs continue.</p>
      <//>
    `}
    ${can("POST apply") && html`<a class="button primary" href=${href("deploy", { kind: "job" })}><${Icon} name="plus" />Deploy</a>`}
  `;
  const tabs = [
    { id: "timeline", title: "Timeline", content: () => html`<${List} />` },
    { id: "dependencies", title: "Dependencies", content: () => html`<${Dependencies} />` },
  ];
  return html`
    <${Page} title="Jobs" actions=${actions}>
      ${data?.paused && html`<${PausedNotice} />`}
      <${Tabs} tabs=${tabs} />
    <//>
  `;
}

function List() {
  const [{ q, state }, reach] = [useQuery(), useWindow()];
  /** @type {Resource<Api<"JobList">>} */
  const jobs = usePage("jobs", { state, window: reach });
  const controls = html`
    <${SearchBox} label="Search jobs" />
    <${Filter} label="State" name="state" options=${[["", "All states"], ...STATES.map((one) => [one, sentence(one)])]} />
    <span class="grow"></span>
    <${WindowFilter} />
  `;
  const empty = q || state
    ? html`<${Empty} title="No job matches" />`
    : html`<${Empty} title="No jobs"><p>Define one in a <code>[job.NAME]</code> table, and deploy it here or with <code>shoal apply FILE</code>.</p><//>`;
  return html`
    <${Card} actions=${controls} flush>
      <${Loaded} resource=${jobs}>${(/** @type {Api<"JobList">} */ data) => html`
        <${Table} label="Jobs" columns=${columns({ now: data.now ?? 0, reach }, data.paused)} rows=${data.jobs} empty=${empty}
          rowKey=${(/** @type {Api<"ListedJob">} */ job) => job.name} />
        ${data.total > 0 && html`<${Legend} />`}
        <${Pager} total=${data.total} />
      `}<//>
    <//>
  `;
}

/**
 * @param {import("./timeline.js").Scale} scale
 * @param {boolean} isPaused
 * @returns {Column<Api<"ListedJob">>[]}
 */
function columns(scale, isPaused) {
  return [
    {
      title: "Job",
      class: "job-name",
      cell: (job) => html`
        <a class="truncate" href=${link.job(job.name)} title=${job.name}>${job.name}</a>
        <span class="muted truncate" title=${triggerOf(job)}>${triggerOf(job)}</span>
      `,
    },
    { title: "State", cell: ({ state }) => html`<${JobBadge} state=${state} />` },
    {
      title: html`<${Axis} ...${scale} />`,
      class: "wide job-lanes",
      cell: ({ name, timeline }) => timeline && html`<${Lane} job=${name} timeline=${timeline} scale=${scale} />`,
    },
    { title: "Next", class: "number job-next", cell: ({ enabled, next }) => html`<${Time} at=${enabled && !isPaused ? next : null} />` },
    { title: "Failures", class: "number job-failures", cell: ({ errors }) => (errors > 0 ? number(errors) : html`<${None} />`) },
  ];
}
