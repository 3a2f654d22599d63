// Why no agent can start a task.
import { number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link } from "../../lib/router.js";
import { Message } from "../../ui/layout.js";

/** @param {{placement: Api<"Placement">}} props */
export function Reasons({ placement: { agents, permanent, reasons } }) {
  if (agents === 0) return html`<p>The cluster has no agents.</p>`;
  const where = (/** @type {Api<"Reason">} */ reason) => html`
    <div class="muted">
      ${number(reason.agents)} of ${plural(agents, "agent")}
      ${reason.names.map((name, at) => html`${at === 0 ? ": " : ", "}<a href=${link.agent(name)}>${name}</a>`)}
      ${reason.names.length > 0 && reason.agents > reason.names.length && ", …"}
    </div>
  `;
  return html`
    <div class="reasons">
      <ul>${reasons.map((reason) => html`<li><${Message} text=${sentence(reason.message)} />${reason.agents > 0 && where(reason)}</li>`)}</ul>
      ${permanent && html`<p>Waiting does not help. Change the definition, or add a suitable agent.</p>`}
    </div>
  `;
}
