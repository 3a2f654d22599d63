// The problems that the status routes report, grouped by their causes and linked to their objects.
import { number, sentence } from "../lib/format.js";
import { html } from "../lib/html.js";
import { address, href, link } from "../lib/router.js";
import { can } from "../lib/session.js";
import { Icon } from "./icon.js";
import { Message, Notice } from "./layout.js";

const FIRST_EFFECTS = 5;
const FIRST_OBJECTS = 20;

/** @typedef {Api<"Problem">} Problem */

/** @param {Problem} problem Older masters send neither field. */
const isRoot = ({ id, cause }) => id === cause;

/**
 * One list for each cause: the root problem, then its effects. An effect whose cause is not listed stands alone.
 * @param {Problem[]} problems
 */
export function byCause(problems) {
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
