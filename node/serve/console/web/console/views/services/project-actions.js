// The actions on a whole project, and the operations that the leader is carrying out.
import { path } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, navigate } from "../../lib/router.js";
import { Action, report } from "../../ui/actions.js";
import { Notice } from "../../ui/layout.js";
import { isDeploying } from "./actions.js";

/** @type {Record<Api<"ProjectVerb">, string>} */
const NOUNS = { apply: "Deployment", restart: "Restart", suspend: "Suspension", resume: "Resumption", rollback: "Rollback", stop: "Removal" };

/** @type {{verb: Api<"ProjectVerb">, label: string, text: string}[]} */
const ACTIONS = [
  { verb: "restart", label: "Restart", text: "A rolling update replaces the instances of each service, after its dependencies are healthy." },
  { verb: "suspend", label: "Suspend", text: "This stops all instances, dependents first. The definitions, the volumes and the jobs stay." },
  { verb: "resume", label: "Resume", text: "This starts each suspended service at its former scale, after its dependencies are healthy." },
  { verb: "rollback", label: "Roll back", text: "This restores the previous release of each service that the last apply changed." },
];

/** @param {{name: string, services: Api<"ServiceSummary">[]}} props */
export function ProjectActions({ name, services }) {
  /** @type {(verb: Api<"ProjectVerb">) => (form: FormData) => Change} */
  const change = (verb) => (form) => ({ route: path`projects/${name}/${verb}`, body: { force: form.has("force") } });
  /** @type {(verb: Api<"ProjectVerb">) => (form: FormData, send: () => Promise<Api<"StartedOperation">>) => Promise<void>} */
  const run = (verb) => async (_, send) => {
    const { operation } = await send();
    report(operation.stages.length > 0 ? `${NOUNS[verb]} of ${name} started` : `${name} is unchanged`);
    if (verb === "stop") navigate(href("services"));
  };
  const force = services.some(isDeploying) && html`
    <label class="check"><input type="checkbox" name="force" /> Cancel the deployments in progress</label>
  `;
  return html`
    ${ACTIONS.map(({ verb, label, text }) => html`
      <${Action} label=${label} needs="POST projects/{project}/${verb}" confirm="${label} project ${name}?" change=${change(verb)} run=${run(verb)}>
        <p>${text}</p>
        ${force}
      <//>
    `)}
    <${Action} label="Stop" kind="danger" needs="POST projects/{project}/stop" confirm="Stop and remove project ${name}?" change=${change("stop")} run=${run("stop")}>
      <p>This stops all instances, and deletes the project's services and jobs with their versions. Its volumes and secrets stay.</p>
      ${force}
    <//>
  `;
}

/** @param {{name: string}} props A failed operation is one of the project's problems. */
export function RunningOperations({ name }) {
  /** @type {Resource<Api<"ProjectOperations">>} */
  const all = useResource("project-operations");
  const running = all.data?.operations.filter(({ project, state }) => project === `/${name}` && state === "running") ?? [];
  return running.map(({ verb, stages }) => {
    const waiting = stages.filter(({ started }) => !started);
    const names = waiting.flatMap(({ changes }) => changes.filter(({ unchanged }) => !unchanged).map((change) => change.name));
    const title = `${NOUNS[verb]} in progress: stage ${stages.length - waiting.length} of ${stages.length}`;
    return html`<${Notice} title=${title}>${names.length > 0 && `Next: ${names.join(", ")}`}<//>`;
  });
}
