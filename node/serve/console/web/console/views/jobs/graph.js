// The dependency graph of all jobs, or around one job.
import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link, useQuery } from "../../lib/router.js";
import { Card, Empty, Loaded } from "../../ui/layout.js";
import { SearchBox } from "../../ui/table.js";
import { useLayoutEffect, useRef } from "../../vendor/preact.js";
import { NODE, layOut } from "./layers.js";
import { jobTone, triggerOf } from "./values.js";

const NAME_LENGTH = 21;
const ARROW = 7;

/** @param {{job?: string}} props */
export function Dependencies({ job }) {
  const { q } = useQuery();
  /** @type {Resource<Api<"JobGraph">>} */
  const graph = useResource("jobs/graph", { job, q });
  const none = job ? "This job has no dependencies" : "No job depends on another";
  const empty = html`
    <${Empty} title=${q ? "No workflow has such a job" : none}>
      <p>With <code>depends_on = ["NAME"]</code>, a job runs after other jobs have succeeded.</p>
    <//>
  `;
  return html`
    <${Card} actions=${!job && html`<${SearchBox} label="Search workflows" />`} flush>
      <${Loaded} resource=${graph}>${(/** @type {Api<"JobGraph">} */ { jobs, total }) => total < 2 ? empty : html`
        <${Graph} jobs=${jobs} current=${job} />
        ${total > jobs.length && html`
          <p class="pager muted">Showing ${number(jobs.length)} of ${number(total)} jobs. Open a job to see its own dependencies.</p>
        `}
      `}<//>
    <//>
  `;
}

/** @param {{jobs: Api<"JobInfo">[], current?: string}} props */
function Graph({ jobs, current }) {
  const { slots, width, height } = layOut(jobs);
  const view = useRef(/** @type {HTMLElement | null} */ (null));
  // The top left corner of a large graph can be empty, so the view starts at a job.
  const start = slots.find(({ job }) => job && job.name === current) ?? slots[0];
  useLayoutEffect(() => {
    const { clientWidth = 0, clientHeight = 0 } = view.current ?? {};
    view.current?.scrollTo(start.x + (NODE.width - clientWidth) / 2, start.y - clientHeight / 2);
  }, [start.job?.name]);
  const edges = slots.flatMap(({ job, from, x, y }) => from.map((source) => {
    const [begin, end] = [source.x + NODE.width, job ? x - ARROW : x];
    const middle = (begin + end) / 2;
    return `M${begin} ${source.y}C${middle} ${source.y} ${middle} ${y} ${end} ${y}${job ? "" : `h${NODE.width}`}`;
  }));
  const arrows = slots.filter(({ job, from }) => job && from.length > 0).map(({ x, y }) => `M${x} ${y}l${-ARROW} -4v8z`);
  return html`
    <div class="job-graph" role="group" aria-label="Dependency graph" tabindex="0" ref=${view}>
      <svg width=${width} height=${height}>
        <path class="edges" d=${edges.join("")} />
        <path class="arrows" d=${arrows.join("")} />
        ${slots.map(({ job, x, y }) => job && html`<${Node} key=${job.name} job=${job} x=${x} y=${y} isCurrent=${job.name === current} />`)}
      </svg>
    </div>
  `;
}

/** @param {{job: Api<"JobInfo">, x: number, y: number, isCurrent: boolean}} props */
function Node({ job, x, y, isCurrent }) {
  const { name, last } = job;
  // A job that runs after others is idle most of the time, so its last result says more.
  const state = job.state === "idle" ? last ?? job.state : job.state;
  return html`
    <a class=${jobTone(state)} href=${link.job(name)} aria-current=${isCurrent ? "page" : null}>
      <title>${name}: ${state}, runs ${job.next ? "at " : ""}${triggerOf(job)}</title>
      <g transform="translate(${x} ${y - NODE.height / 2})">
        <rect width=${NODE.width} height=${NODE.height} rx="7" />
        <text x="12" y="21" class="name">${name.length > NAME_LENGTH ? `${name.slice(0, NAME_LENGTH - 1)}…` : name}</text>
        <circle cx="16" cy="35" r="3.5" />
        <text x="25" y="39">${state}</text>
      </g>
    </a>
  `;
}
