// The rollout of one definition across sites: its waves, its sites, and the buttons that steer it.
import { path, post } from "../../lib/api.js";
import { number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link, useQuery } from "../../lib/router.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Message, Notice, Page } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, pageOf } from "../../ui/table.js";
import { Badge, Facts, None } from "../../ui/values.js";
import { RolloutBadge, RolloutProgress, SITE_TONES } from "./rollouts.js";

/** @typedef {{match: string | string[], canaries: string[], wave: number, max_failures: number}} Policy The key `sites` of a definition. */

const NAMED_SITES = 10;
/** @type {Partial<Record<Api<"SiteRolloutState">, [Tone, string, string]>>} */
const NOTICES = {
  awaiting_promotion: ["warning", "The canary sites are finished", "Promote the version to update the other sites."],
  paused: ["warning", "The rollout is paused", "No further site is updated until you resume it."],
  halted: ["bad", "Too many sites failed", "Deploy a corrected definition, or resume the rollout to retry the failed sites."],
};

/**
 * @param {Api<"SiteRollout">} rollout
 * @returns {Policy}
 */
function policyOf({ wanted }) {
  const given = /** @type {Partial<Policy>} */ (wanted.definition.sites);
  return { match: given.match ?? [], canaries: given.canaries ?? [], wave: given.wave ?? 10, max_failures: given.max_failures ?? 0 };
}

/** @param {{name: string}} props */
export function SiteRollout({ name }) {
  /** @type {Resource<Api<"SiteRollout">>} */
  const rollout = useResource(path`site-rollouts/${name}`, { kind: useQuery().kind });
  const { data } = rollout;
  return html`
    <${Page} title=${data?.wanted.name ?? name} parent=${{ title: "Sites", href: href("sites") }}
      summary=${data && `Rollout of version ${data.version} of this ${data.wanted.kind}${data.restores ? `, which restores version ${data.restores}` : ""}`}
      status=${data && html`<${RolloutBadge} ...${data} />`} actions=${data && data.state !== "removing" && html`<${Actions} ...${data} />`}>
      <${Loaded} resource=${rollout}>${(/** @type {Api<"SiteRollout">} */ found) => html`
        <${Summary} ...${found} />
        ${found.state !== "complete" && found.state !== "removing" && html`<${Waves} ...${found} />`}
        <${SiteTable} ...${found} />
      `}<//>
    <//>
  `;
}

/** @param {Api<"SiteRollout">} rollout */
function Actions({ wanted: { name, kind }, state, sites, rollback_to: earlier }) {
  const steer = (/** @type {string} */ verb) => () => post(path`site-rollouts/${name}/${verb}`, {}, { kind });
  const has = (/** @type {Api<"SiteProgressState">} */ wanted) => sites.some((site) => site.state === wanted);
  const resume = state === "awaiting_promotion" ? "Promote" : state in NOTICES ? "Resume" : has("failed") && "Retry failed sites";
  return html`
    ${(state === "running" || (state === "complete" && has("pending"))) && html`
      <${Action} label="Pause" needs="POST site-rollouts/{name}/pause" run=${steer("pause")} done="The rollout of ${name} is paused" />
    `}
    ${resume && html`
      <${Action} label=${resume} kind="primary" needs="POST site-rollouts/{name}/resume" run=${steer("resume")} done="The rollout of ${name} is resumed" />
    `}
    ${earlier !== null && html`
      <${Action} label="Roll back" kind="danger" needs="POST site-rollouts/{name}/rollback" confirm="Roll ${name} back to version ${earlier}?"
        change=${() => ({ route: path`site-rollouts/${name}/rollback`, query: { kind } })} done="Rollback of ${name} started">
        <p>Every site with another version is updated in waves, without canary sites and without a failure budget.</p>
      <//>
    `}
  `;
}

/** @param {Api<"SiteRollout">} rollout */
function Summary(rollout) {
  const [{ match, canaries, wave, max_failures: budget }, notice] = [policyOf(rollout), NOTICES[rollout.state]];
  return html`
    ${notice && html`<${Notice} tone=${notice[0]} title=${notice[1]}><p>${notice[2]}</p><//>`}
    <${Card} title="Progress">
      <div class="stack">
        <${RolloutProgress} ...${rollout} />
        <${Facts} items=${[
          ["Selects", html`<span class="mono">${[match].flat().join(", ")}</span>`],
          ["Canary sites", canaries.join(", ") || "none"],
          ["Wave size", plural(wave, "site")],
          ["Failure budget", plural(budget, "site")],
        ]} />
      </div>
    <//>
  `;
}

/** @param {Api<"SiteRollout">} rollout A wave takes the first waiting sites by name, once the previous one has ended. */
function Waves(rollout) {
  const { canaries, wave } = policyOf(rollout);
  const named = (/** @type {string[]} */ ...states) => rollout.sites.filter(({ state }) => states.includes(state)).map(({ site }) => site);
  const waiting = named("waiting");
  const first = rollout.restores ? [] : waiting.filter((site) => canaries.includes(site));
  const next = first.length > 0 ? first : waiting.slice(0, wave);
  const later = waiting.filter((site) => !next.includes(site));
  /** @type {[string, string[]][]} */
  const stages = [
    ["Updated", named("updated")],
    ["Current wave", named("pulling", "deploying")],
    ["Next wave", next],
    [later.length > 0 ? plural(Math.ceil(later.length / wave), "later wave") : "Later waves", later],
  ];
  return html`
    <div class="tiles">
      ${stages.map(([title, sites]) => html`
        <section class="card tile">
          <h2 class="muted">${title}</h2>
          <p><span class="tile-number">${number(sites.length)}</span><span class="muted">${sites.length === 1 ? "site" : "sites"}</span></p>
          <p class="muted prewrap">${sites.slice(0, NAMED_SITES).join(", ")}${sites.length > NAMED_SITES && ", …"}</p>
        </section>
      `)}
    </div>
  `;
}

/** @param {Api<"SiteProgress">} site */
function detailOf({ state, error, locked_by: lock, awaits_window: awaitsWindow }) {
  if (error) return html`<${Message} text=${sentence(error)} />`;
  if (awaitsWindow) return "Waits for its update window";
  if (lock) return `Waits for deployment ${lock}, which locks its service`;
  return state === "pending" ? "The site is dark, and is updated when it reconnects" : html`<${None} />`;
}

/** @param {Api<"SiteRollout">} rollout */
function SiteTable(rollout) {
  const [{ q = "", state: wanted, page }, { canaries }, { kind }] = [useQuery(), policyOf(rollout), rollout.wanted];
  const rows = rollout.sites.filter(({ site, state }) => site.toLowerCase().includes(q.toLowerCase()) && (!wanted || state === wanted));
  /** @type {Column<Api<"SiteProgress">>[]} */
  const columns = [
    { title: "Site", cell: ({ site }) => html`<a href=${link.site(site)}>${site}</a>${canaries.includes(site) && html`<span class="muted"> canary</span>`}` },
    { title: "State", cell: ({ state }) => html`<${Badge} state=${state} tone=${SITE_TONES[state]} />` },
    { title: "Version", class: "number", cell: ({ version }) => version ?? html`<${None} />` },
    { title: sentence(kind), class: "optional", cell: ({ member }) => (member ? html`<a href=${link[kind](member)}>${member}</a>` : html`<${None} />`) },
    { title: "Detail", class: "wide", cell: detailOf },
  ];
  const controls = html`
    <${SearchBox} label="Search sites" />
    <${Filter} label="State" name="state" options=${[["", "All states"], ...Object.keys(SITE_TONES).map((state) => [state, sentence(state)])]} />
  `;
  return html`
    <${Card} actions=${controls} flush>
      <${Table} label="Sites of the rollout" columns=${columns} rows=${pageOf(rows, page)} empty=${html`<${Empty} title="No site matches" />`} />
      <${Pager} total=${rows.length} />
    <//>
  `;
}
