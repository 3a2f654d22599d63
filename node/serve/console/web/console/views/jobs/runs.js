// The runs of one job, newest first.
import { dateTime, duration, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useStore } from "../../lib/store.js";
import { Card, Empty } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Bar, None, now, toneOf } from "../../ui/values.js";
import { Rerun } from "./actions.js";
import { runLink } from "./values.js";

/** A backfill can queue a thousand runs. */
const UNFINISHED_ROWS = 10;
const FINISHED_ROWS = 100;
/** @type {Record<string, string | undefined>} */
const CAUSES = { hand: "manual", parents: "dependency", backfill: "rerun or backfill" };

/** @typedef {Api<"JobRun">} Run */

/** @param {Run} run */
export const causeOf = ({ cause, attempt }) => `${CAUSES[cause] ?? cause}${attempt > 0 ? `, retry ${attempt}` : ""}`;

/** @param {Run} run */
export const exitOf = ({ exit_code: code, signal }) => (signal === null ? code : `signal ${signal}`);

/** @param {Run} run */
export const lengthOf = ({ started, ended }) => (started === null ? null : Math.max(0, (ended ?? now.value) - started));

/** @param {number | null} seconds */
export const durationOf = (seconds) => (seconds === null ? null : duration(Math.max(0, seconds)));

/** @param {Run} run The log to open first, unless that is stdout. */
const logOf = ({ status, output }) => (output?.stderr?.size && (status === "failed" || !output.stdout?.size) ? "stderr" : null);

/** @param {{job: Api<"JobHistory">, canRerun: boolean}} props */
export function Runs({ job: { name, runs }, canRerun }) {
  useStore(now);
  const [finished, unfinished] = [runs.filter(({ ended }) => ended !== null), runs.filter(({ ended }) => ended === null)];
  const rows = [...finished.slice(-FINISHED_ROWS), ...unfinished.slice(0, UNFINISHED_ROWS)].reverse();
  const longest = Math.max(...rows.map((run) => lengthOf(run) ?? 0));
  const none = html`<${None} />`;
  /** @type {Column<Run>[]} */
  const columns = [
    { title: "Due", cell: (run) => html`${dateTime(run.due)}${run.times > 1 && html`<span class="muted"> and ${number(run.times - 1)} more</span>`}` },
    { title: "State", cell: (run) => html`<${Badge} state=${run.status} />${run.duplicate && html` <span class="muted">duplicate</span>`}` },
    { title: "Trigger", class: "optional", cell: causeOf },
    { title: "Late", class: "number optional", cell: ({ late }) => durationOf(late) ?? none },
    { title: "Duration", cell: (run) => (run.started === null ? none : html`<${Length} run=${run} longest=${longest} />`) },
    { title: "Exit", class: "number", cell: (run) => exitOf(run) ?? none },
    { title: "Message", class: "wide", cell: ({ status, message }) => status !== "succeeded" && message },
    {
      title: html`<span class="hidden-label">Actions</span>`,
      cell: (run) => html`
        <div class="job-run-actions">
          ${run.task && html`<a class="button small" href=${runLink(name, run.number, logOf(run))}>Logs</a>`}
          ${canRerun && run.ended !== null && html`<${Rerun} name=${name} due=${run.due} />`}
        </div>
      `,
    },
  ];
  return html`
    <${Card} title="Runs" flush>
      <${Table} label="Runs" columns=${columns} rows=${rows} rowKey=${(/** @type {Run} */ run) => run.number}
        empty=${html`<${Empty} title="This job has not run yet"><p>Start a run with “Run now” or <code>shoal job run</code>.</p><//>`} />
      ${runs.length > rows.length && html`<p class="pager muted"><code>shoal job history</code> lists the other ${number(runs.length - rows.length)}.</p>`}
    <//>
  `;
}

/** @param {{run: Run, longest: number}} props */
function Length({ run, longest }) {
  const value = lengthOf(run) ?? 0;
  return html`
    <div class="job-length">
      <span>${duration(value)}</span>
      <${Bar} total=${longest} label="Compared with the longest run" segments=${[{ value, tone: toneOf(run.status) }]} />
    </div>
  `;
}
