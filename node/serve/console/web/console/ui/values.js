// Small displays of one value: states, times, ratios and lists of properties.
import { dateTime, number, relative, stateName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { Store, useStore } from "../lib/store.js";

/** @type {[Tone, string][]} */
const STATES = [
  ["good", "healthy,succeeded,finished,connected,alive,ready,leader,online,done,allowed,valid,up"],
  ["busy", "running,deploying,starting,staging,serving,draining,migrating,stopping,killing,updating,copying,finishing"],
  ["warning", "degraded,pending,waiting,queued,retrying,paused,canary,rolling back,rolled back,suspect,dark"],
  ["warning", "cordoned,drained,missed,moved,unknown,silent,expiring,disconnected"],
  ["bad", "down,failed,failing,unhealthy,unready,unreachable,lost,error,dropped,gone,denied"],
];

/**
 * @param {string} state
 * @returns {Tone}
 */
export function toneOf(state) {
  return STATES.find(([, names]) => names.split(",").includes(stateName(state)))?.[0] ?? "neutral";
}

/** @param {{state: string, tone?: Tone}} props */
export function Badge({ state, tone = toneOf(state) }) {
  return html`<span class="badge ${tone}">${stateName(state)}</span>`;
}

/** Seconds since 1970, updated every second. */
export const now = new Store(Date.now() / 1000);
setInterval(() => now.set(Date.now() / 1000), 1000);

/** @param {{at?: number | null}} props Shows the distance from now, and the time itself as a tooltip. */
export function Time({ at }) {
  const current = useStore(now);
  if (!at) return html`<${None} />`;
  return html`<time dateTime=${new Date(at * 1000).toISOString()} title=${dateTime(at)}>${relative(at, current)}</time>`;
}

export function None() {
  return html`<span class="muted">–</span>`;
}

/**
 * A bar whose segments are shares of `total`.
 * @param {{total: number, label: string, segments: {value: number, tone: Tone | "accent"}[]}} props
 */
export function Bar({ total, label, segments }) {
  const style = (/** @type {number} */ value) => ({ width: `${(100 * value) / total}%` });
  const shown = segments.filter(({ value }) => value > 0 && total > 0);
  return html`
    <span class="bar" role="img" aria-label=${label} title=${label}>
      ${shown.map(({ value, tone }) => html`<span class=${tone} style=${style(value)}></span>`)}
    </span>
  `;
}

/** @param {{title?: string, value: number, total: number, format?: (value: number) => string}} props */
export function Meter({ title, value, total, format = number }) {
  const share = total > 0 ? value / total : 0;
  const percent = `${Math.round(100 * share)}%`;
  return html`
    <div class="meter">
      <div>${title && html`<strong>${title}</strong>`}<span class="muted">${format(value)} of ${format(total)}</span><span>${percent}</span></div>
      <${Bar} total=${total} label=${percent} segments=${[{ value, tone: share >= 0.9 ? "warning" : "accent" }]} />
    </div>
  `;
}

/** @param {{items: [string, Children][]}} props Items whose value is null, undefined or false are skipped. */
export function Facts({ items }) {
  const shown = items.filter(([, value]) => value !== null && value !== undefined && value !== false);
  return html`<dl class="facts">${shown.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}
