// One site: its agents, services, standbys and jobs, and what the loss of an agent would leave uncovered.
import { path } from "../../lib/api.js";
import { duration, plural, shortId } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Card, Empty, Loaded, Notice, Page } from "../../ui/layout.js";
import { FirstRows, Pager, Table, pageOf } from "../../ui/table.js";
import { Badge, None, Time } from "../../ui/values.js";
import { PowerLoss } from "./loss.js";
import { SiteSettings } from "./site-settings.js";

const FIRST_PROBLEMS = 20;

/** @type {(services: Api<"SiteService">[], state: string) => number} */
const count = (services, state) => services.flatMap(({ tasks }) => tasks).filter((task) => task.state === state).length;
/** @param {Api<"SiteService">} service */
const healthy = (service) => count([service], "healthy") + count([service], "serving");
/** @param {string} name */
const agentLink = (name) => (can("GET agents/{agent}") ? html`<a href=${link.agent(name)}>${name}</a>` : name);
/** @param {{service: string}} row */
const serviceLink = ({ service }) => html`<a href=${link.service(service)}>${service}</a>`;

/** @type {Column<Api<"SiteMember">>[]} */
const MEMBERS = [
  { title: "Agent", class: "wide", cell: ({ name }) => agentLink(name) },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Address", cell: ({ address }) => html`<span class="mono">${address}</span>` },
];

/** @type {(isDark: boolean) => Column<Api<"SiteService">>[]} */
const serviceColumns = (isDark) => [
  { title: "Service", class: "wide", cell: serviceLink },
  { title: "Healthy", cell: (service) => (isDark ? html`<span class="muted">unknown</span>` : `${healthy(service)} of ${service.instances}`) },
  { title: "Standbys", cell: (service) => html`<${Standbys} services=${[service]} isDark=${isDark} />` },
  { title: "Takeover", class: "optional", cell: ({ standby, takeover_after_seconds: after }) => (standby > 0 ? `after ${duration(after)}` : html`<${None} />`) },
  { title: "Published ports", class: "number", cell: ({ published }) => published.join(", ") || html`<${None} />` },
];

/** @type {Column<Api<"SiteTask">>[]} */
const TASKS = [
  { title: "Task", class: "wide", cell: ({ id }) => html`<a class="mono" href=${link.task(id)} title=${id}>${shortId(id)}</a>` },
  { title: "Role", cell: ({ standby }) => (standby ? "standby" : "instance") },
  { title: "State", cell: (task) => html`<${Badge} state=${task.state} /> ${task.lease_wait}` },
  { title: "Agent", cell: ({ agent }) => agentLink(agent) },
  { title: "Addresses", class: "optional", cell: ({ addresses }) => html`<span class="mono">${addresses.join(" ") || html`<${None} />`}</span>` },
];

/** @type {Column<Api<"SiteJob">>[]} */
const JOBS = [
  { title: "Job", class: "wide", cell: ({ job }) => html`<a href=${link.job(job)}>${job}</a>` },
  { title: "Agents", cell: ({ agents }) => agents.join(", ") || html`<${None} />` },
  { title: "Last run", class: "number", cell: ({ last_due: due }) => html`<${Time} at=${due} />` },
];

/** @type {Column<Api<"Uncovered">>[]} */
const UNCOVERED = [
  { title: "If this agent is lost", cell: ({ agent }) => agentLink(agent) },
  { title: "Service", cell: serviceLink },
  { title: "Would lack", cell: ({ missing }) => plural(missing, "instance") },
  { title: "Cause", class: "wide", cell: (gap) => (gap.lacks_agents ? "Too few agents would remain" : "Too few idle standbys on other agents") },
];

/** @param {{services: Api<"SiteService">[], isDark: boolean}} props The masters do not know the standbys of a dark site. */
export function Standbys({ services, isDark }) {
  const wanted = services.reduce((sum, { standby }) => sum + standby, 0);
  const [idle, serving] = [count(services, "idle"), count(services, "serving")];
  if (wanted + serving === 0) return html`<${None} />`;
  if (isDark) return html`<span class="muted">unknown</span>`;
  return html`
    <span class=${idle < wanted ? "warning toned" : ""}>${idle} of ${wanted} idle${serving > 0 && `, ${serving} serving`}</span>
  `;
}

/** @param {{name: string}} props */
export function Site({ name }) {
  /** @type {Resource<Api<"SiteStatus">>} */
  const site = useResource(path`sites/${name}`);
  return html`
    <${Page} title=${name} parent=${{ title: "Sites", href: href("sites") }} status=${site.data && html`<${Badge} state=${site.data.state} />`}>
      <${Loaded} resource=${site}>${(/** @type {Api<"SiteStatus">} */ data) => html`<${Details} ...${data} />`}<//>
    <//>
  `;
}

/** @param {Api<"SiteStatus">} site */
function Details(site) {
  const { name, state, members, services, jobs } = site;
  const [tasks, { page }] = [services.flatMap((service) => service.tasks), useQuery()];
  const noServices = html`<${Empty} title="No services"><p>A service belongs to this site if its definition has <code>site = "${name}"</code>.</p><//>`;
  return html`
    <${Coverage} ...${site} />
    ${services.map(({ service, override }) => override && html`
      <${Notice} tone="warning" title="Local override">
        <p>${serviceLink({ service })} is ${override.state} (last changed by ${override.by}, <${Time} at=${override.at} />). To end this, apply a new
          version or run <code>shoal site clear ${service}</code>.</p>
      <//>
    `)}
    ${site.floating && html`<${Floating} ...${site.floating} />`}
    <${Card} title="Services" flush>
      <${Table} label="Services" columns=${serviceColumns(state === "dark")} rows=${services} empty=${noServices} />
    <//>
    ${tasks.length > 0 && html`
      <${Card} title="Instances and standbys" flush>
        <${Table} label="Instances and standbys" columns=${TASKS} rows=${pageOf(tasks, page)} />
        <${Pager} total=${tasks.length} />
      <//>
    `}
    <div class="halves">
      ${members.length > 0 && html`
        <${Card} title="Agents" flush actions=${can("GET agents") && html`<a href=${href("agents", { site: name })}>Open in the list of agents</a>`}>
          <${FirstRows} label="Agents" columns=${MEMBERS} rows=${members} command="shoal site status" />
        <//>
      `}
      ${jobs.length > 0 && html`<${Card} title="Jobs" flush><${Table} label="Jobs" columns=${JOBS} rows=${jobs} /><//>`}
      <${SiteSettings} ...${site.settings} />
    </div>
    ${members.length > 0 && html`<${PowerLoss} subject="site" selector="site=${name}" />`}
  `;
}

/** @param {Api<"FloatingAddress">} floating */
function Floating({ address, holder, problems }) {
  return html`
    <${Notice} tone=${holder && problems.length === 0 ? "good" : "warning"} title=${`Floating address ${address}`}>
      <p>${holder ? html`Held by ${agentLink(holder)}.` : "No connected agent holds it."}</p>
      ${problems.map((problem) => html`<p>It cannot be held by ${problem}.</p>`)}
    <//>
  `;
}

/** @param {Api<"SiteStatus">} site */
function Coverage({ state, services, uncovered, problems = [] }) {
  if (state === "dark") {
    return html`
      <${Notice} tone="warning" title="This site is dark">
        <p>More than half of its agents are not connected. Its services and jobs run on their own, and changes wait. From inside
          the site, <code>shoal site status --addr AGENT</code> shows its current state.</p>
      <//>
    `;
  }
  const short = services.filter((service) => healthy(service) < service.instances);
  return html`
    ${state === "empty" && html`<${Notice} tone="warning" title="No agent belongs to this site"><p>Set <code>site</code> in the configuration of an agent.</p><//>`}
    ${short.map((service) => html`
      <${Notice} tone="bad">${serviceLink(service)} lacks ${service.instances - healthy(service)} of ${plural(service.instances, "healthy instance")}<//>
    `)}
    ${problems.slice(0, FIRST_PROBLEMS).map(({ message }) => html`<${Notice} tone="warning">Not covered: ${message}<//>`)}
    ${uncovered.length > 0 && html`
      <${Card} title="Losses that the site cannot cover without the masters" flush>
        <${FirstRows} label="Uncovered losses" columns=${UNCOVERED} rows=${uncovered} command="shoal site status" />
      <//>
    `}
    ${services.length > 0 && short.length + uncovered.length + problems.length === 0 && html`
      <${Notice} tone="good" title="Every service is covered against the loss of any one agent" />
    `}
  `;
}
