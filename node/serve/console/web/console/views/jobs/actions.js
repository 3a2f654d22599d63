// The buttons that start, stop and remove jobs.
import { ApiError, path, post } from "../../lib/api.js";
import { dateTime } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, navigate } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Notice } from "../../ui/layout.js";

export function PausedNotice() {
  const resume = html`<${Action} small label="Resume all" needs="POST jobs/resume" done="All jobs are resumed" run=${() => post("jobs/resume")} />`;
  return html`<${Notice} tone="warning" title="All jobs are paused" actions=${resume}>No new run starts, and scheduled times are skipped.<//>`;
}

/** @param {{job: Api<"JobHistory">, definition?: Api<"Job">}} props */
export function JobActions({ job: { name, enabled, runs }, definition }) {
  const turn = enabled ? "disable" : "enable";
  const remove = async () => {
    await post(path`jobs/${name}/remove`);
    navigate(href("jobs"));
  };
  return html`
    <${RunNow} name=${name} parameters=${Object.entries(definition?.parameters ?? {})} />
    ${runs.some(({ ended }) => ended === null) && html`
      <${Action} key="kill" label="Kill runs" kind="danger" needs="POST jobs/{job}/kill" confirm="Kill the runs of ${name}?"
        done="Killing the runs of ${name}" run=${() => post(path`jobs/${name}/kill`)}>
        <p>Its running tasks are stopped, and its waiting runs are cancelled. The job stays.</p>
      <//>
    `}
    <${Action} label=${enabled ? "Disable" : "Enable"} needs="POST jobs/{job}/${turn}" done="Job ${name} is ${turn}d"
      run=${() => post(path`jobs/${name}/${turn}`)} />
    ${can("POST apply") && html`<a class="button" href=${href("deploy", { name, kind: "job" })}>Edit</a>`}
    <${Action} label="Remove" kind="danger" needs="POST jobs/{job}/remove" confirm="Remove job ${name}?" done="Job ${name} is removed" run=${remove}>
      <p>Its runs are killed and its history is deleted. The jobs that depend on it inherit its parents or its schedule.</p>
    <//>
  `;
}

/** @param {{name: string, parameters: [string, unknown][]}} props A parameter has a default unless it is required. */
function RunNow({ name, parameters }) {
  const run = async (/** @type {FormData} */ form) => {
    /** @type {Api<"Ordered">} */
    const { times } = await post(path`jobs/${name}/run`, { parameters: Object.fromEntries(form) });
    if (times.length === 0) throw new ApiError(409, { error: `the run of ${name} was skipped`, hint: "The list of its runs shows why." });
  };
  return html`
    <${Action} label="Run now" kind="primary" needs="POST jobs/{job}/run" confirm=${parameters.length > 0 ? `Run ${name}` : undefined}
      done="Job ${name} is queued" run=${run}>
      ${parameters.map(([key, value]) => html`
        <label class="field">${key}<input name=${key} defaultValue=${typeof value === "string" ? value : ""} required=${typeof value !== "string"} /></label>
      `)}
    <//>
  `;
}

/** @param {{name: string, due: number}} props */
export function Rerun({ name, due }) {
  return html`
    <${Action} small label="Rerun" needs="POST jobs/{job}/rerun" confirm="Rerun ${name}?" done="Job ${name} is queued again"
      run=${() => post(path`jobs/${name}/rerun`, { due })}>
      <p>The job runs again for ${dateTime(due)}, with its default parameters. If it succeeds, the jobs that depend on it follow.</p>
    <//>
  `;
}
