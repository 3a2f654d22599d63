// The deployment in progress of a service, and its controls.
import { path, post } from "../../lib/api.js";
import { number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Action } from "../../ui/actions.js";
import { Card, Message } from "../../ui/layout.js";
import { Bar, Time } from "../../ui/values.js";
import { RollBack } from "./actions.js";
import { RolloutBadge } from "./list.js";

/** @type {Record<string, string | undefined>} */
const EXPLANATIONS = {
  canary: "The canaries are healthy. Promote them to continue.",
  paused: "The deployment is paused.",
  rolling_back: "The update failed, and the previous definition is being restored.",
};

/** @param {{service: Api<"ServiceStatus">}} props */
export function Rollout({ service }) {
  const { service: id, wanted, version, changed } = service;
  const { deployment, state, reason, updated, old } = /** @type {Api<"RolloutStatus">} */ (service.rollout);
  /** @type {Resource<Api<"History">>} */
  const versions = useResource(path`history/${id}`);
  const target = versions.data?.history.find((it) => it.rollback_target);
  const steer = (/** @type {string} */ verb) => () => post(path`deployments/${deployment}/${verb}`);
  const actions = html`
    ${state === "canary" && html`
      <${Action} label="Promote" kind="primary" needs="POST services/{service}/promote" done="The canaries of ${id} are promoted"
        run=${() => post(path`services/${id}/promote`)} />
    `}
    ${state === "paused" && html`<${Action} label="Resume" kind="primary" needs="POST deployments/{deployment}/resume" run=${steer("resume")} />`}
    ${state === "running" && html`<${Action} label="Pause" needs="POST deployments/{deployment}/pause" run=${steer("pause")} />`}
    ${target && state !== "rolling_back" && html`<${RollBack} service=${service} target=${target} />`}
  `;
  const progress = `${number(updated)} of ${plural(wanted, "instance")} healthy on this version`;
  return html`
    <${Card} title="Rollout of version ${version}" actions=${actions}>
      <div class="rollout">
        <div class="row">
          <${RolloutBadge} state=${state} />
          <strong>${progress}</strong>
          ${old > 0 && html`<span>· ${number(old)} on an old version</span>`}
          <span class="grow"></span>
          <span class="muted">Started <${Time} at=${changed} /></span>
        </div>
        <${Bar} total=${Math.max(wanted, updated)} label=${progress} segments=${[{ value: updated, tone: "good" }]} />
        ${state in EXPLANATIONS && html`<p>${EXPLANATIONS[state]} ${reason && html`<${Message} text=${sentence(reason)} />`}</p>`}
      </div>
    <//>
  `;
}
