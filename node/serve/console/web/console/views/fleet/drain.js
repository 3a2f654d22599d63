// The live progress of an agent's drain.
import { path } from "../../lib/api.js";
import { duration, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link } from "../../lib/router.js";
import { Action } from "../../ui/actions.js";
import { Card, Message, Notice } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Facts, Time } from "../../ui/values.js";

/** @type {Record<Api<"DrainInstanceState">, Tone>} */
const TONES = { migrating: "busy", blocked: "bad", system: "neutral", stopped: "warning" };

/** @type {Column<Api<"DrainInstance">>[]} */
const COLUMNS = [
  { title: "Service", cell: ({ service }) => html`<a href=${link.service(service)}>${service}</a>` },
  { title: "Instance", class: "optional", cell: ({ instance }) => html`<span class="mono">${instance}</span>` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} tone=${TONES[state]} />` },
  { title: "Detail", class: "wide", cell: ({ message }) => html`<${Message} text=${sentence(message)} />` },
];

/** @param {{agent: Api<"AgentSummary">, progress: Api<"DrainStatus">}} props */
export function DrainProgress({ agent: { id, name, drain }, progress: { phase, tasks, safe, instances, deadline_in: left } }) {
  const table = instances.length > 0 && html`<${Table} label="Instances of the drain" columns=${COLUMNS} rows=${instances} />`;
  if (phase === "drained") {
    return html`
      <${Notice} tone="warning" title="This agent is drained"><p>It is empty, and accepts no new task until you undrain it.</p><//>
      ${table && html`<${Card} title="Stopped without a replacement" flush>${table}<//>`}
    `;
  }
  const stopNow = phase === "migrating" && html`
    <${Action} label="Stop tasks now" kind="danger" small needs="POST agents/{agent}/drain" confirm="Stop all tasks on ${name} now?"
      change=${() => ({ route: path`agents/${id}/drain`, body: { mark_gone: drain?.mark_gone } })} done="Stopping the tasks on ${name}">
      <p>This stops ${plural(tasks, "task")} without waiting for replacements.</p>
    <//>
  `;
  return html`
    <${Card} title="Drain in progress" actions=${stopNow} flush>
      <div class="card-body">
        <${Facts} items=${[
          ["Phase", html`<${Badge} state=${phase} />`],
          ["Remaining", plural(tasks, "task")],
          ["Started", html`<${Time} at=${drain?.since} />`],
          ["Deadline", left !== null && (left >= 1 ? `in ${duration(Math.round(left))}` : "passed")],
          ["Safe", safe && "keeps the minimum healthy"],
          ["Afterwards", drain?.mark_gone && "marked gone"],
        ]} />
      </div>
      ${table}
    <//>
  `;
}
