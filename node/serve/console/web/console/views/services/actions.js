// The actions on a service, and their dialogs.
import { path } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, navigate } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action, report } from "../../ui/actions.js";
import { Notice } from "../../ui/layout.js";
import { useState } from "../../vendor/preact.js";
import { VersionDiff } from "./diff.js";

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

/** @param {{wanted: number}} props It keeps its first default, because a new one would replace what the user is editing. */
function InstancesInput({ wanted }) {
  const [initial] = useState(wanted);
  return html`<input type="number" name="instances" min="0" required defaultValue=${initial} />`;
}

/** @type {(form: FormData, send: () => Promise<unknown>) => Promise<void>} */
const stop = (_, send) => send().then(() => navigate(href("services")));

/** @param {{service: Api<"ServiceStatus">, scaling?: string}} props */
export function ServiceActions({ service, scaling }) {
  const { service: id, wanted } = service;
  /** @type {(verb: string) => (form: FormData, body?: object) => Change} */
  const change = (verb) => (form, body) => ({ route: path`services/${id}/${verb}`, body: { force: form.has("force"), ...body } });
  const scale = (/** @type {FormData} */ form) => change("scale")(form, { instances: Number(form.get("instances")) });
  return html`
    <${Action} label="Scale" needs="POST services/{service}/scale" confirm="Scale ${id}" change=${scale} done="Scaling of ${id} started">
      <label class="field">
        Instances
        <${InstancesInput} wanted=${wanted} />
        <span class="muted">
          0 stops all instances, and keeps the definition and the volumes.
          ${scaling === "autoscaled" && " The autoscaler can change any other number again."}
          ${scaling === "system" && " Any other number runs one instance on each agent."}
        </span>
      </label>
      <${Force} service=${service} />
    <//>
    <${Action} label="Restart" needs="POST services/{service}/restart" confirm="Restart ${id}?" done="Restart of ${id} started" change=${change("restart")}>
      <p>A rolling update replaces its ${plural(wanted, "instance")}.</p>
      <${Force} service=${service} />
    <//>
    <${Action} label="Stop" kind="danger" needs="POST services/{service}/stop" confirm="Stop and remove ${id}?" done="Removal of ${id} started"
      change=${change("stop")} run=${stop}>
      <p>This stops all instances, and deletes the definition and its versions. Its volumes stay. To stop it temporarily, scale it to 0 instead.</p>
      <${Force} service=${service} />
    <//>
    ${can("POST plan-toml") && html`<a class="button primary" href=${href("deploy", { name: id.slice(1), kind: "service" })}>Edit</a>`}
  `;
}

/** @param {{service: Api<"ServiceStatus">, target: Api<"Version">, small?: boolean}} props */
export function RollBack({ service, target: { number, failure }, small }) {
  const id = service.service;
  const change = (/** @type {FormData} */ form) => ({ route: path`services/${id}/rollback`, body: { version: number, force: form.has("force") } });
  /** @type {(form: FormData, send: () => Promise<Api<"ServiceChanged">>) => Promise<void>} */
  const run = async (_, send) => {
    const { unchanged } = await send();
    report(unchanged ? `${id} already has the definition of version ${number}` : `Rollback of ${id} to version ${number} started`);
  };
  return html`
    <${Action} label="Roll back" small=${small} needs="POST services/{service}/rollback" confirm="Roll ${id} back to version ${number}?"
      change=${change} run=${run}>
      ${failure && html`<${Notice} tone="warning" title="Version ${number} failed before">${failure}<//>`}
      <p>A deployment makes these changes:</p>
      <${VersionDiff} id=${id} from=${service.version} to=${number} />
      <${Force} service=${service} supersedes />
    <//>
  `;
}
