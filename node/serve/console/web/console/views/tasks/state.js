// The state and the owner of a task, as its page and its rows show them.
import { html } from "../../lib/html.js";
import { link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Badge, None, toneOf } from "../../ui/values.js";

/** @typedef {Api<"TaskSummary">} Task */

/** @param {Api<"TaskExit">} exit */
export const exitText = (exit) => ("code" in exit ? `exit code ${exit.code}` : `signal ${exit.signal}`);

/** @param {{task: Task}} props */
export function TaskBadge({ task: { state, terminal, killed, healthy } }) {
  if (killed && !terminal) return html`<${Badge} state="stopping" />`;
  if (state !== "TASK_RUNNING") return html`<${Badge} state=${state} tone=${toneOf(state.replace("_BY_OPERATOR", ""))} />`;
  return html`<${Badge} state=${healthy === false ? "unhealthy" : "running"} tone=${healthy === false ? "bad" : "good"} />`;
}

/** @param {{task: Task}} props */
export function Owner({ task: { service, job, framework_name: framework } }) {
  if (service) return html`<a href=${link.service(service)}>${service}</a>`;
  return job ? html`<a href=${link.job(job)}>${job}</a>` : framework;
}

/** @param {{task: Task}} props */
export function AgentLink({ task: { agent, agent_name: name } }) {
  if (!agent) return html`<${None} />`;
  return name && can("GET agents") ? html`<a href=${link.agent(agent)}>${name}</a>` : (name ?? agent);
}
