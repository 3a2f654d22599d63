// The page of one service: its problems and rollout, then tabs.
import { path } from "../../lib/api.js";
import { duration, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Card, Empty, Loaded, Notice, Page, Tabs } from "../../ui/layout.js";
import { ProblemNotices, WaitNotice } from "../../ui/problems.js";
import { Badge } from "../../ui/values.js";
import { ServiceHistory } from "../fleet/history.js";
import { TaskTable } from "../tasks/table.js";
import { UsagePlots } from "../tasks/usage.js";
import { AccessLog } from "./access-log.js";
import { ServiceActions, isDeploying } from "./actions.js";
import { Failures, InstanceLogs, Instances } from "./instances.js";
import { Reasons } from "./placement.js";
import { Rollout } from "./rollout.js";
import { Networks, Ports, Summary, Traffic } from "./summary.js";
import { Versions } from "./versions.js";
import { Volumes } from "./volumes.js";

const PARENT = { title: "Services", href: href("services") };

/** @param {{name: string}} props */
export function ServicePage({ name }) {
  /** @type {Resource<Api<"Detail">>} */
  const detail = useResource(path`status/${name}`);
  const service = detail.data?.service;
  if (service) return html`<${Service} service=${service} problems=${detail.data?.problems} />`;
  const isMissing = detail.data !== undefined || detail.error?.status === 404;
  const missing = html`<${Card}><${Empty} title="No service has this name"><a href=${PARENT.href}>Show all services</a><//><//>`;
  return html`<${Page} title=${name} parent=${PARENT}>${isMissing ? missing : html`<${Loaded} resource=${detail} />`}<//>`;
}

/** @param {{service: Api<"ServiceStatus">, problems: Api<"Problem">[]}} props */
function Service({ service, problems }) {
  const id = service.service;
  /** @type {Resource<Api<"ServiceEntry">>} */
  const entry = useResource(path`services/${id}`);
  /** @type {Resource<Api<"SpecText">>} */
  const spec = useResource(path`specs/${id}/toml`, { kind: "service" }, { every: 60_000 });
  // A job can have the same name, and the card of a rollout explains its state.
  const own = problems.filter(({ kind }) => kind !== "job" && !(kind === "rollout" && isDeploying(service)));
  const parent = spec.data?.multi_site;
  const tabs = [
    { id: "overview", title: "Overview", content: () => html`<${Overview} service=${service} entry=${entry} />` },
    can("GET tasks/{task}/logs") && { id: "logs", title: "Logs", content: () => html`<${InstanceLogs} service=${service} />` },
    /\bhostnames =/.test(spec.data?.toml ?? "") && can("GET services/{service}/access-log")
      && { id: "access", title: "Access log", content: () => html`<${AccessLog} id=${id} />` },
    can("GET services/{service}/usage-history") && { id: "usage", title: "Usage", content: () => html`<${ServiceHistory} id=${id} />` },
    { id: "versions", title: "Versions", content: () => html`<${Versions} service=${service} />` },
    /\bvolumes( =|]])/.test(spec.data?.toml ?? "") && { id: "volumes", title: "Volumes", content: () => html`<${Volumes} name=${id} />` },
    { id: "tasks", title: "Tasks", content: () => html`<${TaskTable} filters=${{ name: id }} />` },
    { id: "definition", title: "Definition", content: () => html`<${Definition} id=${id} />` },
  ];
  return html`
    <${Page} title=${id} parent=${PARENT} status=${html`<${Badge} state=${service.state} />`}
      actions=${html`<${ServiceActions} service=${service} scaling=${entry.data?.scaling} />`}>
      <${WaitNotice} problems=${own} />
      <${ProblemNotices} problems=${own} />
      ${parent && html`
        <${Notice}>
          This service belongs to <a href=${href(path`site-rollouts/${parent.slice(1)}`)}>${parent}</a>, a definition for many sites.
          ${" "}Its next rollout can overwrite changes that you make here.
        <//>
      `}
      ${isDeploying(service) && html`<${Rollout} service=${service} />`}
      <${Tabs} tabs=${tabs} />
    <//>
  `;
}

/** @param {{service: Api<"ServiceStatus">, entry: Resource<Api<"ServiceEntry">>}} props */
function Overview({ service, entry }) {
  const { placement, pending, backoff_seconds: backoff } = service;
  const subject = pending === 1 ? "1 instance is" : `${number(pending)} instances are`;
  return html`
    <${Summary} service=${service} entry=${entry.data} />
    ${placement && (placement.feasible === 0 || backoff) && html`
      <${Card} title="Why ${subject} not placed">
        <div class="stack">
          ${backoff && html`<p>After repeated failures, the next start is delayed by ${duration(backoff)}.</p>`}
          ${placement.feasible === 0 && html`<${Reasons} placement=${placement} />`}
        </div>
      <//>
    `}
    <${Traffic} id=${service.service} />
    <${Instances} service=${service} />
    <${Ports} id=${service.service} />
    <${Networks} id=${service.service} />
    <${Failures} failures=${service.failures} />
    ${can("GET usage") && service.instances.length > 0 && html`<${UsagePlots} query=${{ name: service.service }} />`}
  `;
}

/** @param {{id: string}} props */
function Definition({ id }) {
  /** @type {Resource<Api<"SpecText">>} */
  const spec = useResource(path`specs/${id}/toml`, { kind: "service" });
  return html`
    <${Loaded} resource=${spec}>${(/** @type {Api<"SpecText">} */ { toml, warnings }) => html`
      ${warnings.map((warning) => html`<${Notice} tone="warning">${warning}<//>`)}
      <${Card}><pre class="prewrap">${toml}</pre><//>
    `}<//>
  `;
}
