// The problems that the status routes report, grouped by their causes and linked to their objects.
import { number, sentence } from "../lib/format.js";
import { html } from "../lib/html.js";
import { address, href, link } from "../lib/router.js";
import { can } from "../lib/session.js";
import { Action } from "./actions.js";
import { Icon } from "./icon.js";
import { Message, Notice } from "./layout.js";

const FIRST_EFFECTS = 5;
const FIRST_OBJECTS = 20;

/** @typedef {Api<"Problem">} Problem */

/** @param {Problem} problem */
const isWait = ({ condition }) => condition === "agent_removal_paused";

/** @param {Problem} problem Older masters send neither field. */
const isRoot = ({ id, cause }) => id === cause;

/**
 * One list for each cause: the root problem, then its effects. An effect whose cause is not listed stands alone.
 * The wait for agents is left to `WaitNotice`.
 * @param {Problem[]} all
 */
export function byCause(all) {
  const problems = all.filter((it) => !isWait(it));
  const roots = Map.groupBy(problems.filter(isRoot), ({ id }) => id);
  const groups = Map.groupBy(problems, (it) => (isRoot(it) ? it : (roots.get(it.cause)?.[0] ?? it)));
  return [...groups.values()].map((group) => group.sort((a, b) => Number(isRoot(b)) - Number(isRoot(a))));
}

/** @param {Problem[]} group */
const toneOf = (group) => (group.some(({ severity }) => severity === "error") ? "bad" : "warning");

/** @param {Problem} problem */
const textOf = ({ message }) => html`<${Message} text=${sentence(message)} />`;

/** @param {{kind: string, name: string}} object */
function urlOf({ kind, name }) {
  if (kind === "service" || kind === "job" || kind === "task") return link[kind](name);
  if (kind === "agent" || kind === "site") return can(`GET ${kind}s`) ? link[kind](name) : null;
  if (kind === "rollout") return link.rollout(name);
  if (kind === "host") return can("GET ingress") ? href("ingress") : null;
  return kind === "master" && can("GET quorum") ? href("masters") : null;
}

/** @param {{kind: string, name: string}} object It is plain text if it has no page that the caller may open. */
export function ObjectLink(object) {
  const url = urlOf(object);
  return url ? html`<a href=${url}>${object.name}</a>` : html`<span>${object.name}</span>`;
}

/** @param {Problem} problem Plain members have no page. */
function pageOf({ kind, condition, object, objects = [] }) {
  const only = objects.length === 1 && urlOf(objects[0]);
  if (only) return only;
  if (["service", "rollout", "port", "volume"].includes(kind)) return object ? link.service(object) : href("services");
  if (kind === "job") return object ? link.job(object) : href("jobs");
  if (kind === "site") return object ? link.site(object) : href("sites");
  if (kind === "agents") return object ? link.agent(object) : href("agents");
  if (kind === "members") return null;
  if (["notifications_delayed", "heartbeat_failing"].includes(condition) && can("GET channels")) return href("notifications");
  return href(kind === "store" ? "kv" : "masters");
}

/** @param {{group: Problem[]}} props The objects of a problem that has several, and the problems that it causes. */
function Effects({ group: [{ objects = [] }, ...effects] }) {
  const list = (/** @type {Problem[]} */ some) => html`<ul>${some.map((it) => html`<li><a href=${pageOf(it)}>${textOf(it)}</a></li>`)}</ul>`;
  const more = effects.slice(FIRST_EFFECTS);
  return (objects.length > 1 || effects.length > 0) && html`
    <div class="effects">
      ${objects.length > 1 && html`
        <div class="row">
          ${objects.slice(0, FIRST_OBJECTS).map((object) => html`<${ObjectLink} ...${object} />`)}
          ${objects.length > FIRST_OBJECTS && `and ${number(objects.length - FIRST_OBJECTS)} more`}
        </div>
      `}
      ${effects.length > 0 && list(effects.slice(0, FIRST_EFFECTS))}
      ${more.length > 0 && html`<details><summary>${number(more.length)} more</summary>${list(more)}</details>`}
    </div>
  `;
}

/** @param {{groups: Problem[][]}} props */
export function ProblemList({ groups }) {
  return html`
    <ul class="problems">
      ${groups.map((group) => html`
        <li class=${toneOf(group)}>
          <a href=${pageOf(group[0])}>
            <${Icon} name=${toneOf(group)} /><span class="hidden-label">${toneOf(group) === "bad" ? "error" : "warning"}: </span>
            <span class="grow">${textOf(group[0])}</span>
            ${pageOf(group[0]) ? html`<${Icon} name="next" />` : html`<code>${group[0].next}</code>`}
          </a>
          <${Effects} group=${group} />
        </li>
      `)}
    </ul>
  `;
}

/** @param {{problems?: Problem[]}} props The wait for many disconnected agents, if it is among them. */
export function WaitNotice({ problems }) {
  const wait = problems?.find(isWait);
  const end = html`
    <${Action} label="End the wait" needs="POST outage/end-wait" confirm="Stop waiting for the agents?"
      change=${() => ({ route: "outage/end-wait" })} done="The wait has ended">
      <p>Their work is replaced where possible, and they can still reconnect. Tasks that still run there can get a second copy.</p>
    <//>
  `;
  return wait && html`<${Notice} tone="warning" title="Many agents disconnected at once" actions=${end}><p>${textOf(wait)}</p><//>`;
}

/** @param {{problems: Problem[]}} props For the page of the object that has them. A cause elsewhere is a link. */
export function ProblemNotices({ problems }) {
  return byCause(problems.filter(({ kind }) => kind !== "leader")).map((group) => {
    const [root, ...effects] = group;
    const url = pageOf(root);
    return html`
      <${Notice} tone=${toneOf(group)}>
        ${url && url !== href(address.value.route) ? html`<a href=${url}>${textOf(root)}</a>` : textOf(root)}
        ${effects.length > 0 && html`<ul>${effects.map((it) => html`<li>${textOf(it)}</li>`)}</ul>`}
      <//>
    `;
  });
}
