// The list of sites, and the first rollouts across them.
import { number, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, None } from "../../ui/values.js";
import { RolloutTable } from "./rollouts.js";
import { Standbys } from "./site.js";

const FIRST_ROLLOUTS = 5;
const STATES = ["connected", "degraded", "dark", "empty"];

/** @type {Column<Api<"SiteStatus">>[]} */
const COLUMNS = [
  { title: "Site", class: "wide", cell: ({ name }) => html`<a href=${link.site(name)}>${name}</a>` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  {
    title: "Agents connected",
    class: "number",
    cell: ({ members }) => (members.length > 0 ? `${members.filter(({ state }) => state === "connected").length} of ${members.length}` : html`<${None} />`),
  },
  { title: "Services", class: "number", cell: ({ services }) => number(services.length) },
  { title: "Jobs", class: "number optional", cell: ({ jobs }) => number(jobs.length) },
  { title: "Standbys", cell: ({ services, state }) => html`<${Standbys} services=${services} isDark=${state === "dark"} />` },
];

export function Sites() {
  const { q, state } = useQuery();
  /** @type {Resource<Api<"SiteList">>} */
  const list = usePage("sites", { state });
  /** @type {Resource<Api<"SiteRollouts">>} */
  const { data: first } = useResource(can("GET site-rollouts") ? "site-rollouts" : null, { limit: FIRST_ROLLOUTS });
  const controls = html`
    <${SearchBox} label="Search sites" />
    <${Filter} label="State" name="state" options=${[["", "All states"], ...STATES.map((one) => [one, sentence(one)])]} />
  `;
  const empty = q || state
    ? html`<${Empty} title="No site matches"><p>Change the search or the filter.</p><//>`
    : html`<${Empty} title="No sites"><p>Set <code>site</code> in the configuration of an agent, or try <code>shoal dev --sites 2</code>.</p><//>`;
  return html`
    <${Page} title="Sites" summary="A site is a group of agents that keeps its services and jobs running without the masters.">
      ${first && first.total > 0 && html`
        <${Card} title="Rollouts across sites" flush
          actions=${first.total > FIRST_ROLLOUTS && html`<a href=${href("site-rollouts")}>All ${number(first.total)} rollouts</a>`}>
          <${RolloutTable} rollouts=${first.rollouts} />
        <//>
      `}
      <${Card} actions=${controls} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"SiteList">} */ { sites, total }) => html`
          <${Table} label="Sites" columns=${COLUMNS} rows=${sites} empty=${empty} />
          <${Pager} total=${total} />
        `}<//>
      <//>
    <//>
  `;
}
