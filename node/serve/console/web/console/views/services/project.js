// The page of a project: the services `/NAME/...` and the jobs `NAME_...`.
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Card, Empty, Loaded, Page, Tabs } from "../../ui/layout.js";
import { byCause, ProblemList, WaitNotice } from "../../ui/problems.js";
import { Table } from "../../ui/table.js";
import { Badge, None, Time } from "../../ui/values.js";
import { MergedLogs } from "../tasks/merged-logs.js";
import { Health, RolloutBadge } from "./list.js";
import { ProjectActions, RunningOperations } from "./project-actions.js";
import { NamedVolumes } from "./volumes.js";

const PARENT = { title: "Services", href: href("services") };

/** @type {Column<Api<"ServiceSummary">>[]} */
const SERVICES = [
  { title: "Service", class: "wide", cell: ({ service }) => html`<a href=${link.service(service)}>${service}</a>` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Healthy", cell: (row) => html`<${Health} ...${row} />` },
  {
    title: "Rollout",
    cell: ({ rollout }) => (rollout && rollout.state !== "succeeded" ? html`<${RolloutBadge} state=${rollout.state} />` : html`<${None} />`),
  },
  { title: "Version", class: "number optional", cell: ({ version }) => version },
];

/** @type {Column<Api<"JobSummary">>[]} */
const JOBS = [
  { title: "Job", class: "wide", cell: ({ job }) => html`<a href=${link.job(job)}>${job}</a>` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Next run", class: "number", cell: ({ next }) => html`<${Time} at=${next} />` },
];

/** @param {{name: string}} props */
export function ProjectPage({ name }) {
  /** @type {Resource<Api<"Overview">>} */
  const status = useResource("status");
  const services = status.data?.services.filter(({ service }) => service.startsWith(`/${name}/`)) ?? [];
  const actions = services.length > 0 && html`<${ProjectActions} name=${name} services=${services} />`;
  return html`
    <${Page} title="Project ${name}" parent=${PARENT} actions=${actions}>
      <${RunningOperations} name=${name} />
      <${Loaded} resource=${status}>${(/** @type {Api<"Overview">} */ data) => html`<${Project} key=${name} name=${name} status=${data} />`}<//>
    <//>
  `;
}

/** @param {{name: string, status: Api<"Overview">}} props */
function Project({ name, status }) {
  const contains = (/** @type {string} */ id) => id.startsWith(`/${name}/`) || id.startsWith(`${name.replaceAll("/", "_")}_`);
  const services = status.services.filter(({ service }) => contains(service));
  const jobs = status.jobs.filter(({ job }) => contains(job));
  const own = status.problems.filter(({ object }) => contains(object ?? ""));
  const groups = byCause(status.problems.filter((it) => own.includes(it) || (it.id && own.some(({ cause }) => cause === it.id))));
  const names = [...services.map(({ service }) => service), ...jobs.map(({ job }) => `job:${job}`)];
  if (names.length === 0) return html`<${Card}><${Empty} title="No project has this name"><a href=${PARENT.href}>Show all services</a><//><//>`;
  const overview = () => html`
    <${Card} title="Services" flush><${Table} label="Services" columns=${SERVICES} rows=${services} /><//>
    ${jobs.length > 0 && html`<${Card} title="Jobs" flush><${Table} label="Jobs" columns=${JOBS} rows=${jobs} /><//>`}
    <${NamedVolumes} selects=${(/** @type {Api<"NamedVolume">} */ volume) => [volume.name, ...volume.used_by].some(contains)} />
  `;
  const tabs = [
    { id: "overview", title: "Overview", content: overview },
    can("GET tasks/{task}/logs") && { id: "logs", title: "Logs", content: () => html`<${MergedLogs} names=${names} />` },
  ];
  return html`
    ${groups.length > 0 && html`<${WaitNotice} problems=${status.problems} />`}
    ${groups.length > 0 && html`<${Card} title="Problems" flush><${ProblemList} groups=${groups} /><//>`}
    <${Tabs} tabs=${tabs} />
  `;
}
