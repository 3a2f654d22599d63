// The timeline of runs: a time axis with the present in its middle, and one lane for each job.
import { dateTime, duration } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useQuery } from "../../lib/router.js";
import { Filter } from "../../ui/table.js";
import { toneOf } from "../../ui/values.js";
import { runLink } from "./values.js";

/** @typedef {{now: number, reach: number}} Scale `reach` is the number of seconds on each side of `now`. */

/** `id` is the value of the URL's parameter `window`, and `step` the distance between ticks. */
const WINDOWS = [
  { id: "5m", title: "± 5 minutes", reach: 300, step: 120 },
  { id: "", title: "± 1 hour", reach: 3600, step: 1800 },
  { id: "6h", title: "± 6 hours", reach: 21_600, step: 10_800 },
  { id: "1d", title: "± 1 day", reach: 86_400, step: 43_200 },
  { id: "7d", title: "± 7 days", reach: 604_800, step: 259_200 },
  { id: "30d", title: "± 30 days", reach: 2_592_000, step: 1_209_600 },
];
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** The reach that the URL selects. */
export function useWindow() {
  const { window: chosen } = useQuery();
  return (WINDOWS.find(({ id }) => id === chosen) ?? WINDOWS[1]).reach;
}

export const WindowFilter = () => html`<${Filter} label="Time window" name="window" options=${WINDOWS.map(({ id, title }) => [id, title])} />`;

/**
 * A time's distance from the left edge, in percent.
 * @param {Scale} scale
 * @param {number} time
 */
const position = ({ now, reach }, time) => Math.min(100, Math.max(0, 50 + (50 * (time - now)) / reach));

/**
 * Round local times within the window.
 * @param {Scale} scale
 */
function ticks({ now, reach }) {
  const step = WINDOWS.find((one) => one.reach === reach)?.step ?? reach;
  const offset = 60 * new Date(now * 1000).getTimezoneOffset();
  const first = Math.ceil((now - reach - offset) / step) * step + offset;
  return Array.from({ length: Math.floor((now + reach - first) / step) + 1 }, (_, at) => first + at * step);
}

/** @param {Scale} scale */
export function Axis(scale) {
  const label = (/** @type {number} */ time) => {
    const clock = dateTime(time).slice(11, 16);
    return clock === "00:00" || scale.reach > 86_400 ? DAY.format(time * 1000) : clock;
  };
  // A label needs room, both from the edges and from "Now".
  const shown = ticks(scale).filter((time) => Math.abs(Math.abs(position(scale, time) - 50) - 28) < 18);
  return html`
    <span class="hidden-label">Runs</span>
    <div class="job-axis" aria-hidden="true">
      ${shown.map((time) => html`<span style=${{ left: `${position(scale, time)}%` }}>${label(time)}</span>`)}
      <span class="now">Now</span>
    </div>
  `;
}

/**
 * Its links are not tab stops: the page of the job lists the same runs.
 * @param {{job: string, timeline: Api<"JobTimeline">, scale: Scale}} props
 */
export function Lane({ job, timeline: { runs, upcoming, has_more: hasMore }, scale }) {
  const span = (/** @type {number} */ start, end = start) => {
    return { left: `${position(scale, start)}%`, width: `${position(scale, end) - position(scale, start)}%` };
  };
  const marks = runs.map(({ number, status, start, end }) => {
    const length = (end ?? scale.now) - start;
    const label = `${status}, ${dateTime(start)}${length > 0 ? `, ${duration(length)}` : ""}`;
    return html`
      <a key=${number} class="job-mark ${toneOf(status)}" style=${span(start, end ?? scale.now)} href=${runLink(job, number)}
        tabindex="-1" title=${label} aria-label=${label}></a>
    `;
  });
  // Times that are too many to tell apart become one band.
  const coming = hasMore
    ? html`<span class="job-mark coming band" style=${span(upcoming[0], Infinity)} title="more than ${upcoming.length} scheduled times"></span>`
    : upcoming.map((time) => html`<span class="job-mark coming" style=${span(time)} title="scheduled, ${dateTime(time)}"></span>`);
  return html`
    <div class="job-lane">
      ${ticks(scale).map((time) => html`<span class="tick" style=${{ left: `${position(scale, time)}%` }}></span>`)}
      <span class="tick now"></span>
      ${coming}${marks}
    </div>
  `;
}

export function Legend() {
  const kinds = { good: "Succeeded", bad: "Failed or lost", busy: "Running", warning: "Waiting or missed", neutral: "Skipped or killed", coming: "Scheduled" };
  return html`
    <div class="job-legend muted">
      ${Object.entries(kinds).map(([kind, title]) => html`<span><span class="job-mark ${kind}"></span>${title}</span>`)}
      <span>The history keeps the last 20 runs of a job.</span>
    </div>
  `;
}
