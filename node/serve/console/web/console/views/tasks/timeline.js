// The history of a task, as `shoal explain` prints it.
import { path } from "../../lib/api.js";
import { dateTime, plural, sentence, stateName } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Card, Empty, Loaded, Notice } from "../../ui/layout.js";
import { toneOf } from "../../ui/values.js";
import { exitText } from "./state.js";

/** @typedef {Api<"TaskTimeline">} History */
/** @typedef {History["timeline"][number]} Entry */
/** @typedef {{title: string, detail?: string, tone?: Tone}} Step */

/** @param {{task: string, framework?: string}} props */
export function Timeline({ task, framework }) {
  /** @type {Resource<History>} */
  const history = useResource(path`tasks/${task}/timeline`, { framework });
  return html`
    <${Loaded} resource=${history}>${(/** @type {History} */ data) => html`
      ${data.waits && html`<${Notice} tone="warning" title="Waiting for ${data.waits.resources}">${whyItWaits(data.waits)}<//>`}
      ${data.unacknowledged.length > 0 && html`
        <${Notice} tone="warning">Its framework has not acknowledged: ${data.unacknowledged.map(stateName).join(", ")}.<//>
      `}
      <${Card}><${Steps} ...${data} /><//>
      ${data.unknown.map((note) => html`<p class="muted">${sentence(note)}.</p>`)}
    `}<//>
  `;
}

/** @param {NonNullable<History["waits"]>} waits */
function whyItWaits({ agents, large_enough: large, free_enough: free }) {
  if (agents === 0) return "No agent is connected.";
  if (large === 0) return "No connected agent is large enough.";
  if (free === 0) return `It fits on ${plural(large, "agent")}, but none has enough free resources.`;
  return `It fits in the free resources of ${plural(free, "agent")}, and should start shortly.`;
}

/** @param {History} history */
function Steps({ timeline, task }) {
  const entries = timeline.filter(({ type }) => type !== "task_acknowledged");
  if (entries.length === 0) return html`<${Empty} title="No events are recorded" />`;
  const agent = task?.agent_name ? `agent ${task.agent_name}` : "its agent";
  return html`
    <ol class="task-timeline">
      ${entries.map((entry) => {
        const { title, detail, tone = "neutral" } = stepOf(entry, agent);
        const date = entry.time ? new Date(entry.time * 1000).toISOString() : null;
        return html`
          <li class=${tone}>
            <div><strong>${sentence(title)}</strong>${detail && html`<p class="muted prewrap">${detail}</p>`}</div>
            ${date && html`<time dateTime=${date}>${dateTime(entry.time ?? 0)}${date.slice(-5, -1)}</time>`}
          </li>
        `;
      })}
    </ol>
  `;
}

/**
 * @param {Entry} entry
 * @param {string} agent
 * @returns {Step}
 */
function stepOf(entry, agent) {
  switch (entry.type) {
    case "offer_made":
      return { title: "Resources offered", detail: entry.resources };
    case "offers_accepted":
      return { title: "Offer accepted", detail: `${plural(entry.launched, "task")} launched, ${entry.refused} refused` };
    case "task_launched":
      return { title: `Launched on ${agent}`, tone: "busy" };
    case "task_refused":
      return { title: "Refused", detail: entry.message, tone: "bad" };
    case "task_status": {
      const source = `reported by the ${stateName(entry.source.replace("SOURCE_", ""))}`;
      const parts = [entry.message, entry.reason && stateName(entry.reason.replace("REASON_", "")), source];
      const title = `${stateName(entry.state)}${entry.exit ? ` with ${exitText(entry.exit)}` : ""}`;
      return { title, detail: sentence(parts.filter(Boolean).join(" · ")), tone: entry.state === "TASK_RUNNING" ? "good" : toneOf(entry.state) };
    }
    case "task_kill_ordered":
      return { title: "Kill requested", detail: "by" in entry && entry.by ? `By the ${stateName(entry.by)}` : "", tone: "warning" };
    case "run_kill_ordered":
      return { title: "Kill requested for its run", tone: "warning" };
    case "agent_connected":
      return { title: `${agent} connected`, tone: "good" };
    case "agent_disconnected":
      return { title: `${agent} disconnected`, detail: "The task is presumed running", tone: "warning" };
    case "agent_unreachable":
      return { title: `${agent} became unreachable`, tone: "bad" };
    case "agent_shutting_down":
      return { title: `The machine of ${agent} is shutting down`, tone: "warning" };
    case "agent_room":
      return entry.full || entry.read_only
        ? { title: `The disk of ${agent} is ${entry.full ? "full" : "read-only"}`, tone: "warning" }
        : { title: `${agent} can write to its disk again`, tone: "good" };
    default:
      return { title: stateName(entry.type) };
  }
}
