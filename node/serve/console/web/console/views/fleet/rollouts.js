// The list of definitions that are deployed to many sites.
import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, link } from "../../lib/router.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, Bar } from "../../ui/values.js";

/** @type {Record<Api<"SiteRolloutState">, Tone>} */
const ROLLOUT_TONES = { running: "busy", awaiting_promotion: "warning", paused: "warning", halted: "bad", complete: "good", removing: "busy" };
/** @type {Record<Api<"SiteProgressState">, Tone>} */
export const SITE_TONES = { updated: "good", deploying: "busy", pulling: "busy", failed: "bad", pending: "warning", waiting: "neutral", removing: "neutral" };

/** @type {Column<Api<"SiteRollout">>[]} */
const COLUMNS = [
  {
    title: "Definition",
    class: "wide",
    cell: ({ wanted: { name } }) => html`<a href=${link.rollout(name)}>${name}</a>`,
  },
  { title: "Kind", class: "optional", cell: ({ wanted }) => wanted.kind },
  { title: "Version", class: "number", cell: ({ version }) => version },
  { title: "State", cell: (rollout) => html`<${RolloutBadge} ...${rollout} />` },
  { title: "Sites", cell: (rollout) => html`<${RolloutProgress} ...${rollout} />` },
];

/** @param {Api<"SiteRollout">} rollout */
export function RolloutBadge({ state }) {
  return html`<${Badge} state=${state === "halted" ? "paused by failures" : state} tone=${ROLLOUT_TONES[state]} />`;
}

/** @param {Api<"SiteRollout">} rollout */
export function RolloutProgress({ sites }) {
  const shares = Object.entries(SITE_TONES).map(([name, tone]) => ({ name, tone, value: sites.filter(({ state }) => state === name).length }));
  const text = shares.filter(({ value }) => value > 0).map(({ name, value }) => `${number(value)} ${name}`).join(", ") || "No site matches";
  return html`<div class="meter rollout-progress"><span>${text}</span><${Bar} total=${sites.length} label=${text} segments=${shares} /></div>`;
}

/** @param {{rollouts: Api<"SiteRollout">[]}} props */
export function RolloutTable({ rollouts }) {
  const empty = html`<${Empty} title="No rollouts"><p>A definition with <code>sites</code> is deployed to every site that matches.</p><//>`;
  return html`<${Table} label="Rollouts across sites" columns=${COLUMNS} rows=${rollouts} empty=${empty} />`;
}

export function SiteRollouts() {
  /** @type {Resource<Api<"SiteRollouts">>} */
  const list = usePage("site-rollouts");
  return html`
    <${Page} title="Rollouts across sites" parent=${{ title: "Sites", href: href("sites") }}>
      <${Card} actions=${html`<${SearchBox} label="Search rollouts" />`} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"SiteRollouts">} */ { rollouts, total }) => html`
          <${RolloutTable} rollouts=${rollouts} />
          <${Pager} total=${total} />
        `}<//>
      <//>
    <//>
  `;
}
