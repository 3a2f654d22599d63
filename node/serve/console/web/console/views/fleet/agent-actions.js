// The buttons that cordon, drain and reactivate an agent, or mark it gone.
import { ApiError, path, post } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, navigate } from "../../lib/router.js";
import { Action } from "../../ui/actions.js";
import { useState } from "../../vendor/preact.js";

const DEADLINE_MINUTES = 10;
const MODES = [
  ["migrate", "Migrate", "Replaces service instances on other agents first. The remaining tasks stop when no more instances can migrate, or at the deadline."],
  ["safe", "Migrate safely", "Refuses if an instance cannot migrate, and never takes a service below its minimum healthy."],
  ["now", "Stop all tasks now", "Does not wait for replacements."],
];

/** @param {Api<"AgentSummary">} agent */
export function AgentActions({ id, name, tasks, deactivated, drain }) {
  const order = (/** @type {string} */ verb) => post(path`agents/${id}/${verb}`);
  const drainOf = (/** @type {FormData} */ form) => {
    /** @type {Api<"DrainRequest">} */
    const body = { deadline: 60 * Number(form.get("deadline")), safe: form.get("mode") === "safe", timeout: null, mark_gone: false };
    if (form.get("mode") === "now") return { route: path`agents/${id}/drain` };
    return { route: path`agents/${id}/migrate`, body, query: { move_volumes: form.has("move_volumes") || null } };
  };
  /** @type {(form: FormData, send: () => Promise<unknown>) => Promise<void>} */
  const markGone = async (form, send) => {
    if (form.get("name") !== name) throw new ApiError(0, { error: `type \`${name}\` to confirm` });
    await send();
    navigate(href("agents"));
  };
  return html`
    ${!deactivated && html`
      <${Action} label="Cordon" needs="POST agents/{agent}/deactivate" run=${() => order("deactivate")} done="${name} is cordoned" />
    `}
    ${deactivated && html`
      <${Action} label=${drain ? "Undrain" : "Uncordon"} kind="primary" needs="POST agents/{agent}/reactivate"
        run=${() => order("reactivate")} done="${name} accepts new tasks" />
    `}
    ${!drain && html`
      <${Action} label="Drain" kind="danger" needs="POST agents/{agent}/migrate" confirm="Drain agent ${name}?" change=${drainOf} done="Drain of ${name} started">
        <p>The agent has ${plural(tasks, "task")}. It is emptied, and accepts no new task until you undrain it.</p>
        <${DrainOptions} />
      <//>
    `}
    <${Action} label="Mark gone" kind="danger" needs="POST agents/{agent}/gone" confirm="Mark agent ${name} as gone?"
      change=${() => ({ route: path`agents/${id}/gone` })} run=${markGone} done="${name} is marked gone">
      <p>Its tasks are killed, its volumes are lost, and its id is refused permanently. This cannot be undone.</p>
      <label class="field">Type the agent's name to confirm<input name="name" required autocomplete="off" spellcheck=${false} /></label>
    <//>
  `;
}

function DrainOptions() {
  const [mode, setMode] = useState("migrate");
  return html`
    <div class="choices" role="radiogroup" aria-label="Method">
      ${MODES.map(([value, title, text]) => html`
        <label>
          <input type="radio" name="mode" value=${value} checked=${mode === value} onChange=${() => setMode(value)} />
          <span><strong>${title}</strong><br /><span class="muted">${text}</span></span>
        </label>
      `)}
    </div>
    <label class="field">Deadline in minutes
      <input name="deadline" type="number" min="0" step="any" required defaultValue=${DEADLINE_MINUTES} disabled=${mode === "now"} />
    </label>
    <label class="check">
      <input type="checkbox" name="move_volumes" disabled=${mode === "now"} />
      Move volumes to other agents
    </label>
  `;
}
