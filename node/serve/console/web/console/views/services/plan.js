// What applying a file would change, and what would not fit.
import { number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { Message, Notice } from "../../ui/layout.js";
import { Badge } from "../../ui/values.js";
import { Diff } from "./diff.js";
import { Reasons } from "./placement.js";

const LISTED_SITES = 5;
/** @type {Record<Api<"ApplyOutcome">, {state: string, tone: Tone}>} */
const OUTCOMES = {
  created: { state: "create", tone: "good" },
  updated: { state: "update", tone: "busy" },
  unchanged: { state: "no change", tone: "neutral" },
};

/** @param {Api<"PlannedChange">} change */
function effects({ instances, sites }) {
  if (sites) {
    const lists = Object.entries({ "creates it in": sites.create, "updates it in": sites.update, "removes it from": sites.remove });
    const named = (/** @type {string[]} */ names) => (names.length > LISTED_SITES ? plural(names.length, "site") : names.join(", "));
    return lists.filter(([, names]) => names.length > 0).map(([verb, names]) => `${verb} ${named(names)}`).join("; ") || "changes no site";
  }
  if (!instances) return "";
  const { before, after, replaced } = instances;
  const change = (after ?? before) - before;
  const parts = [
    replaced > 0 && `replaces ${plural(replaced, "instance")}`,
    change !== 0 && `${change > 0 ? "starts" : "stops"} ${plural(Math.abs(change), "instance")}`,
    after === null && "runs one instance on each matching agent",
  ];
  return parts.filter(Boolean).join(", ") || (before > 0 ? "restarts no instance" : "starts no instance");
}

/** @param {Api<"Unplaced">} unplaced */
function shortfall(unplaced) {
  if (unplaced.what === "instances") return `${number(unplaced.missing)} of ${plural(unplaced.wanted, "instance")} of ${unplaced.name} would not fit`;
  if (unplaced.what === "run") return `A run of ${unplaced.name} would not fit`;
  return `The update of ${unplaced.name} would stall, because its first new instance would not fit`;
}

/** @param {{plan: Api<"TomlPlan">}} props */
export function Plan({ plan: { changes, forecast, warnings } }) {
  const isTried = changes.some(({ kind, outcome, sites }) => kind !== "lane" && outcome !== "unchanged" && !sites);
  return html`
    ${warnings?.map(({ line, message }) => html`<${Notice} tone="warning">Line ${line}: <${Message} text=${message} /><//>`)}
    ${forecast.unplaced.map((unplaced) => html`
      <${Notice} tone="warning" title=${shortfall(unplaced)}>
        <${Reasons} placement=${unplaced.placement} />
        ${unplaced.what === "surge" && html`<p>Lower <code>update.min_healthy</code> to stop an old instance first.</p>`}
        ${unplaced.may_preempt && html`<p>It may make room by preempting tasks of lower priority.</p>`}
      <//>
    `)}
    ${!forecast.complete && html`<${Notice} title="The plan is too large to try every instance" />`}
    ${isTried && forecast.complete && forecast.unplaced.length === 0 && html`<${Notice} tone="good" title="The cluster has room for it" />`}
    ${changes.map((change) => html`
      <section class="planned" key="${change.kind} ${change.name}">
        <div class="row"><${Badge} ...${OUTCOMES[change.outcome]} /><h3>${sentence(change.kind)} ${change.name}</h3></div>
        ${change.outcome !== "unchanged" && html`
          <p class="muted">${sentence(effects(change))}</p>
          <${Diff} before=${change.before} after=${change.after} />
        `}
      </section>
    `)}
  `;
}

/** @param {{errors: Api<"SpecError">[], onSelect: (error: Api<"SpecError">) => void}} props */
export function Errors({ errors, onSelect }) {
  return errors.map((error) => html`
    <${Notice} tone="bad" actions=${html`<button class="small" onClick=${() => onSelect(error)}>Line ${error.line}</button>`}>
      <${Message} text=${error.message} />
    <//>
  `);
}
