// The active faults, and the list of past experiments.
import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href } from "../../lib/router.js";
import { Card, Empty, Loaded, Message, Page } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Time } from "../../ui/values.js";
import { ActiveFaults } from "./faults.js";
import { availabilityOf, recoveryOf, Verdict } from "./values.js";

/** @type {Column<Api<"ExperimentSummary">>[]} */
const COLUMNS = [
  {
    title: "Experiment",
    class: "wide",
    cell: ({ id, title, reason }) => html`
      <a href=${href(`chaos/reports/${id}`)}>${title}</a>
      ${reason && html`<div class="muted optional"><${Message} text=${reason} /></div>`}
    `,
  },
  { title: "Verdict", cell: ({ verdict }) => html`<${Verdict} verdict=${verdict} />` },
  { title: "Availability", class: "number", cell: availabilityOf },
  { title: "Time to recover", class: "number optional", cell: recoveryOf },
  { title: "Faults", class: "number optional", cell: ({ faults }) => number(faults) },
  { title: "Started", class: "number", cell: ({ started }) => html`<${Time} at=${started} />` },
];

export function Chaos() {
  /** @type {Resource<Api<"ReportList">>} */
  const list = useResource("chaos/reports", {}, { every: 3000 });
  const empty = html`
    <${Empty} title="No experiments yet">
      <p>To test whether a service survives the loss of a machine, run <code>shoal chaos run --builtin lose-agent --service NAME</code>.</p>
      <p>Only nodes with <code>chaos = true</code> accept faults.</p>
    <//>
  `;
  return html`
    <${Page} title="Chaos" summary="An experiment injects faults, and checks that a steady state holds. Every fault has a time limit.">
      <${ActiveFaults} />
      <${Card} title="Experiments" flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"ReportList">} */ { reports }) => html`
          <${Table} label="Experiments" columns=${COLUMNS} rows=${reports} empty=${empty} />
        `}<//>
      <//>
    <//>
  `;
}
