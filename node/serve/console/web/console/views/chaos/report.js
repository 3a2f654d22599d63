// The report of one experiment: its verdict, its probes and its timeline.
import { path } from "../../lib/api.js";
import { dateTime, duration, number, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, useQuery } from "../../lib/router.js";
import { Card, Loaded, Message, Notice, Page } from "../../ui/layout.js";
import { pageOf, Pager, Table } from "../../ui/table.js";
import { Badge, Facts, None } from "../../ui/values.js";
import { availabilityOf, recoveryOf, Verdict, VERDICT_TONES } from "./values.js";

/** @type {Record<string, Tone | undefined>} */
const EVENT_TONES = { ok: "good", fault: "busy", step: "busy", degraded: "warning", unobserved: "warning", failed: "bad", error: "bad" };

/** @type {Column<Api<"ProbeReport">>[]} */
const PROBES = [
  {
    title: "Probe",
    class: "wide",
    cell: ({ name, aborts, violation }) => html`
      <strong>${name}</strong>${aborts && html` <span class="muted">abort condition</span>`}
      ${violation && html`<div class="muted">${violation}</div>`}
    `,
  },
  { title: "Result", cell: resultOf },
  { title: "Availability", class: "number", cell: availabilityOf },
  { title: "Time to recover", class: "number", cell: recoveryOf },
  { title: "Unobserved", class: "number optional", cell: ({ unobserved_seconds: seconds }) => (seconds > 0 ? duration(seconds) : html`<${None} />`) },
  { title: "Samples", class: "number optional", cell: ({ samples }) => number(samples) },
];

/** @type {Column<Api<"ExperimentEvent">>[]} */
const EVENTS = [
  { title: "Time", class: "number", cell: ({ at }) => `${at.toFixed(1)} s` },
  { title: "Event", cell: ({ kind }) => html`<${Badge} state=${kind} tone=${EVENT_TONES[kind] ?? "neutral"} />` },
  { title: "Detail", class: "wide", cell: ({ message }) => html`<${Message} text=${message} />` },
];

/** @param {Api<"ProbeReport">} probe */
function resultOf({ violation, availability }) {
  if (!violation && typeof availability !== "number") return html`<${Badge} state="not observed" />`;
  return html`<${Verdict} verdict=${violation ? "violated" : "held"} />`;
}

/** @param {{id: string}} props */
export function Report({ id }) {
  /** @type {Resource<Api<"ExperimentReport">>} */
  const report = useResource(path`chaos/reports/${id}`);
  const { page } = useQuery();
  const status = report.data && html`<${Verdict} verdict=${report.data.verdict} />`;
  return html`
    <${Page} title=${report.data?.title ?? `Report ${id}`} parent=${{ title: "Chaos", href: href("chaos") }} status=${status}>
      <${Loaded} resource=${report}>${(/** @type {Api<"ExperimentReport">} */ data) => html`
        ${data.reason && html`<${Notice} tone=${VERDICT_TONES[data.verdict]}><${Message} text=${sentence(data.reason)} /><//>`}
        <${Card}>
          <${Facts} items=${[
            ["Availability", availabilityOf(data)],
            ["Time to recover", recoveryOf(data)],
            ["Faults", number(data.faults)],
            ["Started", dateTime(data.started)],
            ["Duration", duration(data.seconds)],
          ]} />
        <//>
        <${Card} title="Probes" flush><${Table} label="Probes" columns=${PROBES} rows=${data.probes} /><//>
        <${Card} title="Timeline" flush>
          <${Table} label="Timeline" columns=${EVENTS} rows=${pageOf(data.timeline, page)} />
          <${Pager} total=${data.timeline.length} />
        <//>
        <p class="muted">To select the same targets again, run the experiment with <code>--seed ${data.seed}</code>.</p>
      `}<//>
    <//>
  `;
}
