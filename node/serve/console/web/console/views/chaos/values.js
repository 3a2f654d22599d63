// The results of an experiment, as the list and the report show them.
import { duration, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { Badge, None } from "../../ui/values.js";

/** @type {Record<Api<"Verdict">, Tone>} */
export const VERDICT_TONES = { held: "good", violated: "bad", aborted: "bad", not_injected: "warning", not_steady: "warning", interrupted: "neutral" };

/** @param {{verdict: Api<"Verdict">}} props */
export function Verdict({ verdict }) {
  return html`<${Badge} state=${verdict} tone=${VERDICT_TONES[verdict]} />`;
}

/** @param {{availability?: number | null}} result An outage never rounds to 100%. */
export function availabilityOf({ availability }) {
  if (typeof availability !== "number") return html`<${None} />`;
  return `${number(availability < 1 ? Math.min(99.99, 100 * availability) : 100)}%`;
}

/** @param {{availability?: number | null, recovery_seconds?: number | null}} result */
export function recoveryOf({ availability, recovery_seconds: seconds }) {
  if (typeof availability !== "number") return html`<${None} />`;
  if (typeof seconds !== "number") return "not recovered";
  return seconds > 0 ? duration(seconds) : "0 s";
}
