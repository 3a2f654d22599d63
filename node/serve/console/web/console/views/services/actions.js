// The actions on a service, and their dialogs.
import { ApiError, path, post } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, navigate } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action, report } from "../../ui/actions.js";
import { Loaded, Message, Notice } from "../../ui/layout.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { VersionDiff } from "./diff.js";

/** @type {Record<Api<"VolumeFate">, string>} */
const FATES = {
  trash: "move to the trash, for `trash_retention` (7 days by default). `shoal trash restore` brings them back.",
  trash_on_return: "move to the trash when the agent reconnects.",
  trash_on_upgrade: "stay on disk, and move to the trash when the agent is upgraded from release 0.1.",
  deleted: "are deleted permanently, because the cluster is at format level 1. The trash needs `shoal upgrade finalize`.",
};

/** @param {Pick<Api<"ServiceSummary">, "rollout">} service */
export const isDeploying = ({ rollout }) => ["running", "paused", "canary", "rolling_back"].includes(rollout?.state ?? "");

/** @param {{service: Api<"ServiceStatus">, supersedes?: boolean}} props */
function Force({ service, supersedes }) {
  return isDeploying(service) && html`
    <label class="check">
      <input type="checkbox" name="force" />
      ${supersedes ? "Also cancel a deployment that changes other services" : "Cancel the deployment in progress"}
    </label>
  `;
}

/** @param {{service: Api<"ServiceStatus">, scaling?: string}} props */
export function ServiceActions({ service, scaling }) {
  const { service: id, wanted } = service;
  /** @type {(verb: string, form: FormData, body?: object) => Promise<unknown>} */
  const send = (verb, form, body) => post(path`services/${id}/${verb}`, { force: form.has("force"), ...body });
  const scale = (/** @type {FormData} */ form) => send("scale", form, { instances: Number(form.get("instances")) });
  const stop = (/** @type {FormData} */ form) => send("stop", form).then(() => navigate(href("services")));
  return html`
    <${Action} label="Scale" needs="POST services/{service}/scale" confirm="Scale ${id}" run=${scale} done="Scaling of ${id} started">
      <label class="field">
        Instances
        <input type="number" name="instances" min="0" required defaultValue=${wanted} />
        <span class="muted">
          0 stops all instances, and keeps the definition and the volumes.
          ${scaling === "autoscaled" && " The autoscaler can change any other number again."}
          ${scaling === "system" && " Any other number runs one instance on each agent."}
        </span>
      </label>
      <${Force} service=${service} />
    <//>
    <${Action} label="Restart" needs="POST services/{service}/restart" confirm="Restart ${id}?" done="Restart of ${id} started"
      run=${(/** @type {FormData} */ form) => send("restart", form)}>
      <p>A rolling update replaces its ${plural(wanted, "instance")}.</p>
      <${Force} service=${service} />
    <//>
    <${Action} label="Stop" kind="danger" needs="POST services/{service}/stop" confirm="Stop and remove ${id}?" run=${stop} done="Removal of ${id} started">
      <p>This stops all instances, and deletes the definition and its versions. To stop it temporarily, scale it to 0 instead.</p>
      <${Volumes} id=${id} />
      <${RemovalWarnings} ids=${[id]} />
      <${Force} service=${service} />
    <//>
    ${can("POST plan-toml") && html`<a class="button primary" href=${href("deploy", { name: id.slice(1), kind: "service" })}>Edit</a>`}
  `;
}

/** @param {{ids: string[]}} props The warnings of the removal's dry run. */
export function RemovalWarnings({ ids }) {
  const [warnings, setWarnings] = useState(/** @type {string[]} */ ([]));
  useEffect(() => {
    if (!can("POST plan")) return;
    post("plan", { removed: ids, apply: { force: true } }).then(
      (/** @type {Api<"Plan">} */ plan) => setWarnings(plan.warnings ?? []),
      (error) => setWarnings([`Cannot check what the removal does to routes: ${ApiError.of(error).message}`]),
    );
  }, [ids.join()]);
  return warnings.map((warning) => html`<${Notice} tone="warning"><${Message} text=${warning} /><//>`);
}

/** @param {{id: string}} props What a removal does to the persistent volumes. */
function Volumes({ id }) {
  /** @type {Resource<Api<"RemovalPreview">>} */
  const preview = useResource("trash/preview", { service: id });
  const describe = (/** @type {Api<"RemovalPreview">} */ { volumes }) => Object.entries(FATES).map(([fate, text]) => {
    const agents = [...new Set(volumes.filter((one) => one.fate === fate).map(({ agent }) => agent))];
    const where = agents.length > 5 ? plural(agents.length, "agent") : agents.join(", ");
    return agents.length > 0 && html`<${Notice} tone=${fate === "deleted" ? "bad" : "warning"}>Its volumes on ${where} <${Message} text=${text} /><//>`;
  });
  return html`<${Loaded} resource=${preview}>${describe}<//>`;
}

/** @param {{service: Api<"ServiceStatus">, target: Api<"Version">, small?: boolean}} props */
export function RollBack({ service, target: { number, failure }, small }) {
  const id = service.service;
  const run = async (/** @type {FormData} */ form) => {
    /** @type {Api<"ServiceChanged">} */
    const { unchanged } = await post(path`services/${id}/rollback`, { version: number, force: form.has("force") });
    report(unchanged ? `${id} already has the definition of version ${number}` : `Rollback of ${id} to version ${number} started`);
  };
  return html`
    <${Action} label="Roll back" small=${small} needs="POST services/{service}/rollback" confirm="Roll ${id} back to version ${number}?" run=${run}>
      ${failure && html`<${Notice} tone="warning" title="Version ${number} failed before">${failure}<//>`}
      <${RollbackWarnings} id=${id} number=${number} />
      <p>A deployment makes these changes:</p>
      <${VersionDiff} id=${id} from=${service.version} to=${number} />
      <${Force} service=${service} supersedes />
    <//>
  `;
}

/** @param {{id: string, number: number}} props */
function RollbackWarnings({ id, number }) {
  /** @type {Resource<Api<"History">>} */
  const preview = useResource(path`history/${id}`, { rollback: number });
  const warnings = preview.data?.history.flatMap((it) => it.rollback_warnings ?? []);
  return warnings?.map((warning) => html`<${Notice} tone="warning"><${Message} text=${warning} /><//>`);
}
