// One run of a job with its logs. When its sandbox is gone, the ends that the history stores take their place.
import { ApiError, path, request } from "../../lib/api.js";
import { bytes, dateTime, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link, setQuery, useQuery } from "../../lib/router.js";
import { useStore } from "../../lib/store.js";
import { Card, Empty, ErrorNotice, Notice } from "../../ui/layout.js";
import { Badge, Facts, now } from "../../ui/values.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { LogViewer } from "../tasks/logs.js";
import { Rerun } from "./actions.js";
import { causeOf, durationOf, exitOf, lengthOf } from "./runs.js";

const FRAMEWORK = "shoal-jobs";

/** @param {{job: Api<"JobHistory">, canRerun: boolean}} props */
export function RunLogs({ job: { name, runs }, canRerun }) {
  const { run: chosen = "" } = useQuery();
  const newest = [...runs].reverse();
  const run = chosen ? runs.find(({ number }) => String(number) === chosen) : newest.find(({ task }) => task) ?? newest[0];
  const onChange = (/** @type {{currentTarget: HTMLSelectElement}} */ event) => setQuery({ run: event.currentTarget.value });
  const controls = html`
    <select aria-label="Run" value=${chosen} onChange=${onChange}>
      <option value="">Latest run</option>
      ${newest.map((one) => html`<option key=${one.number} value=${one.number}>${dateTime(one.due)} · ${one.status} · ${causeOf(one)}</option>`)}
    </select>
    <span class="grow"></span>
    ${run?.task && html`<a class="button small" href=${link.task(run.task, { framework: FRAMEWORK })}>Open task</a>`}
    ${run && run.ended !== null && canRerun && html`<${Rerun} name=${name} due=${run.due} />`}
  `;
  const missing = html`<${Empty} title=${chosen ? "This run is no longer in the history" : "This job has not run yet"} />`;
  return html`
    <${Card} actions=${(runs.length > 0 || chosen) && controls}>${run ? html`<${Summary} run=${run} />` : missing}<//>
    ${run?.task && html`<${Logs} key=${run.task} task=${run.task} output=${run.output} />`}
  `;
}

/** @param {{run: Api<"JobRun">}} props */
function Summary({ run }) {
  useStore(now);
  /** @type {[string, Children][]} */
  const items = [
    ["State", html`<${Badge} state=${run.status} />`],
    ["Due", dateTime(run.due)],
    ["Trigger", causeOf(run)],
    ["Late", durationOf(run.late)],
    ["Duration", durationOf(lengthOf(run))],
    ["Exit", exitOf(run)],
    ["Host", run.host],
  ];
  return html`<div class="stack"><${Facts} items=${items} />${run.status !== "succeeded" && run.message && html`<p class="prewrap">${sentence(run.message)}</p>`}</div>`;
}

/** @param {{task: string, output?: Api<"JobRunOutput"> | null}} props `output` is set once the run has finished. */
function Logs({ task, output }) {
  const [error, setError] = useState(/** @type {ApiError | null} */ (null));
  useEffect(() => {
    if (output) request(path`tasks/${task}/logs`, { query: { framework: FRAMEWORK, length: 1 } }).catch((thrown) => setError(ApiError.of(thrown)));
  }, [Boolean(output)]);
  if (!error) return html`<${LogViewer} task=${task} framework=${FRAMEWORK} />`;
  if (!output?.stdout || !output.stderr) return html`<${ErrorNotice} error=${error} />`;
  return html`
    <${Notice} title="Only the last KiB of each log is available">${sentence(error.message)}<//>
    ${Object.entries({ stdout: output.stdout, stderr: output.stderr }).map(([file, { size, end }]) => html`
      <${Card} title=${file} actions=${html`<span class="muted">${bytes(size)} in all</span>`}>
        ${end ? html`<pre class="prewrap">${end}</pre>` : html`<p class="muted">Empty</p>`}
      <//>
    `)}
  `;
}
