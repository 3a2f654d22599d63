// The problems that the status routes report, each linked to its cause.
import { sentence } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, link } from "../lib/router.js";
import { Icon } from "./icon.js";
import { Message, Notice } from "./layout.js";

/** @param {Api<"Problem">} problem */
const toneOf = ({ severity }) => (severity === "error" ? "bad" : "warning");

/** @param {Api<"Problem">} problem */
function causeOf({ kind, object }) {
  if (["service", "rollout", "port", "volume"].includes(kind)) return object ? link.service(object) : href("services");
  if (kind === "job") return object ? link.job(object) : href("jobs");
  if (kind === "site") return object ? link.site(object) : href("sites");
  if (kind === "agents") return object ? link.agent(object) : href("agents");
  return href(kind === "store" ? "kv" : "masters");
}

/** @param {{problems: Api<"Problem">[]}} props */
export function ProblemList({ problems }) {
  return html`
    <ul class="problems">
      ${problems.map((problem) => html`
        <li>
          <a class=${toneOf(problem)} href=${causeOf(problem)}>
            <${Icon} name=${toneOf(problem)} /><span class="hidden-label">${problem.severity}: </span>
            <span class="grow"><${Message} text=${sentence(problem.message)} /></span>
            <${Icon} name="next" />
          </a>
        </li>
      `)}
    </ul>
  `;
}

/** @param {{problems: Api<"Problem">[]}} props For the page of the object that has them. */
export function ProblemNotices({ problems }) {
  const own = problems.filter(({ kind }) => kind !== "leader");
  return own.map((problem) => html`<${Notice} tone=${toneOf(problem)}><${Message} text=${sentence(problem.message)} /><//>`);
}
