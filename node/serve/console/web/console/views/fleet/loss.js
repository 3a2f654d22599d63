// What would happen if an agent, or all agents of a site, lost power.
import { path } from "../../lib/api.js";
import { duration, number, plural, sentence } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Findings } from "../../ui/consequences.js";
import { Card, Loaded, Message } from "../../ui/layout.js";
import { FirstRows } from "../../ui/table.js";
import { Badge, Facts } from "../../ui/values.js";

/** Each request makes the master place all lost instances. */
const POLL_MS = 60_000;
/** @type {Record<Api<"LossOutcome">, Tone>} */
const TONES = { stops: "bad", shrinks: "warning", fails_over: "warning", moves: "good" };

/** @type {Column<Api<"LostService">>[]} */
const SERVICES = [
  { title: "Service", cell: ({ service }) => html`<a href=${link.service(service)}>${service}</a>` },
  { title: "Outcome", cell: ({ outcome }) => html`<${Badge} state=${outcome} tone=${TONES[outcome]} />` },
  { title: "Instances left", class: "number", cell: ({ before, after }) => `${number(after)} of ${number(before)}` },
  { title: "Detail", class: "wide", cell: ({ detail }) => html`<${Message} text=${sentence(detail)} />` },
];

/** @type {Column<Api<"LostData">>[]} */
const DATA = [
  { title: "Data", class: "wide", cell: ({ name }) => sentence(name) },
  { title: "Agent", cell: ({ agent }) => agent },
  {
    title: "Newest copy",
    cell: ({ copy }) => {
      if (!copy) return html`<${Badge} state="no other copy" tone="bad" />`;
      return `${duration(copy.age_seconds)} old, ${copy.agent ? `on ${copy.agent}` : "in the off-site backup"}`;
    },
  },
];

/** @param {Api<"Majority">} majority */
const majorityFact = ({ site, remaining, total, holds }) => [
  site ? `Majority of site ${site}` : "Majority of the masters",
  html`<${Badge} state=${holds ? "holds" : "lost"} tone=${holds ? "good" : "bad"} /> ${remaining} of ${plural(total, site ? "agent" : "voter")} left`,
];

/** @param {{subject: string, selector: string}} props `selector` is an argument of `shoal plan --lose`. */
export function PowerLoss({ subject, selector }) {
  const isAllowed = can("GET loss/{selector}");
  /** @type {Resource<Api<"Loss">>} */
  const loss = useResource(isAllowed ? path`loss/${selector}` : null, {}, { every: POLL_MS });
  if (!isAllowed || loss.error?.isUnknownRoute) return null;
  const command = `shoal plan --lose ${selector}`;
  return html`
    <${Card} title="If this ${subject} lost power" flush>
      <${Loaded} resource=${loss}>${(/** @type {Api<"Loss">} */ { services, data, majorities, findings }) => html`
        <div class="card-body stack wide-facts">
          <${Facts} items=${majorities.map(majorityFact)} />
          <${Findings} findings=${findings.filter((finding) => finding.class === "connections")} />
          ${services.length + data.length === 0 && html`<p class="muted">No service and no volume would be affected.</p>`}
        </div>
        ${services.length > 0 && html`<${FirstRows} label="Affected services" columns=${SERVICES} rows=${services} command=${command} />`}
        ${data.length > 0 && html`<${FirstRows} label="Affected data" columns=${DATA} rows=${data} command=${command} />`}
      `}<//>
    <//>
  `;
}
