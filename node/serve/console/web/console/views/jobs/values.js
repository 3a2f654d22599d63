// Small displays that the views of jobs share.
import { html } from "../../lib/html.js";
import { link } from "../../lib/router.js";
import { Badge, toneOf } from "../../ui/values.js";

/** @param {string} state The state of a job. */
export const jobTone = (state) => (state === "scheduled" ? "good" : toneOf(state));

/** @param {{state: string}} props */
export const JobBadge = ({ state }) => html`<${Badge} state=${state} tone=${jobTone(state)} />`;

/**
 * @param {string} job
 * @param {number} run
 * @param {string | null} [log]
 */
export const runLink = (job, run, log) => link.job(job, { tab: "logs", run, log });

/**
 * What starts the runs of a job, as text.
 * @param {Pick<Api<"ListedJob">, "schedule" | "parents">} job
 */
export function triggerOf({ schedule, parents }) {
  if (!schedule) return `after ${parents.join(", ")}`;
  if (schedule.expression.startsWith("R0/")) return "on demand";
  return `${schedule.expression} ${schedule.time_zone}`.trim();
}
