// The list of services.
import { mebibytes, number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, link, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Icon } from "../../ui/icon.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Filter, Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, Bar, None, Time, toneOf } from "../../ui/values.js";

const STATES = ["healthy", "deploying", "degraded", "down", "suspended", "completed", "dark"];

/** @param {string} service The project of `/shop/web` is `shop`, and `/web` has none. */
export const projectOf = (service) => /^\/([^/]+)\//.exec(service)?.[1];

/** @type {Column<Api<"ServiceEntry">>[]} */
const COLUMNS = [
  {
    title: "Service",
    class: "wide",
    cell: ({ service, site, image, command }) => html`
      <a href=${link.service(service)}>${service}</a>${site && html` <span class="muted">in ${site}</span>`}
      <div class="service-runs mono muted" title=${image ?? command}>${image ?? command}</div>
    `,
  },
  {
    title: "Project",
    class: "optional",
    cell: ({ service }) => {
      const project = projectOf(service);
      return project ? html`<a href=${link.project(project)}>${project}</a>` : html`<${None} />`;
    },
  },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Healthy", cell: (row) => html`<${Health} ...${row} />` },
  {
    title: "Rollout",
    cell: ({ rollout }) => (rollout && rollout.state !== "succeeded" ? html`<${RolloutBadge} state=${rollout.state} />` : html`<${None} />`),
  },
  { title: "Per instance", class: "optional muted", cell: ({ cpus, memory }) => `${plural(cpus, "CPU")} · ${mebibytes(memory)}` },
  { title: "Version", class: "number optional", cell: ({ version }) => version },
  { title: "Changed", class: "number optional", cell: ({ changed }) => html`<${Time} at=${changed} />` },
];

/** @param {{state: string}} props "Running" would read as the state of the service. */
export function RolloutBadge({ state }) {
  return html`<${Badge} state=${state === "running" ? "in progress" : state} tone=${toneOf(state)} />`;
}

/** @param {{healthy: number, wanted: number, state: string}} props */
export function Health({ healthy, wanted, state }) {
  const tone = toneOf(state);
  const segments = [{ value: healthy, tone: "good" }, { value: wanted - healthy, tone: tone === "busy" ? "neutral" : tone }];
  return html`
    <span class="service-health">
      <${Bar} total=${Math.max(healthy, wanted)} segments=${segments} label="${healthy} of ${wanted} healthy" />
      <span aria-hidden="true">${number(healthy)}/${number(wanted)}</span>
    </span>
  `;
}

export function ServiceList() {
  const { q, state } = useQuery();
  /** @type {Resource<Api<"ServiceList">>} */
  const list = usePage("services", { state });
  const deploy = can("POST plan-toml") && html`<a class="button primary" href=${href("deploy")}><${Icon} name="plus" />Deploy</a>`;
  const controls = html`
    <${SearchBox} label="Search services" />
    <${Filter} label="State" name="state" options=${[["", "All states"], ...STATES.map((one) => [one, sentence(one)])]} />
    <span class="grow"></span>
    ${list.data && html`<span class="muted" role="status">${plural(list.data.total, "service")}</span>`}
  `;
  const empty = q || state
    ? html`<${Empty} title="No service matches"><a href=${href("services")}>Show all services</a><//>`
    : html`<${Empty} title="No services yet"><p>Deploy one here, or with <code>shoal apply FILE</code>.</p><//>`;
  return html`
    <${Page} title="Services" actions=${deploy}>
      <${Card} actions=${controls} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"ServiceList">} */ { services, total }) => html`
          <${Table} label="Services" columns=${COLUMNS} rows=${services} empty=${empty}
            rowKey=${(/** @type {Api<"ServiceEntry">} */ row) => row.service} />
          <${Pager} total=${total} />
        `}<//>
      <//>
    <//>
  `;
}
