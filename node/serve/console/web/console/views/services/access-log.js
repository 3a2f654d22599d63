// The latest requests that the ingress has received for a service.
import { path } from "../../lib/api.js";
import { bytes, dateTime } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Card, Empty, Loaded, Notice } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";

const ROWS = 50;

/** @type {Column<Api<"AccessLogEntry">>[]} */
const COLUMNS = [
  { title: "Time", cell: (entry) => dateTime(entry.time) },
  { title: "Client", cell: (entry) => entry.client },
  { title: "Request", class: "wide", cell: (entry) => `${entry.method} ${entry.host}${entry.path}` },
  { title: "Status", class: "number", cell: (entry) => entry.status },
  { title: "Size", class: "number optional", cell: (entry) => bytes(entry.bytes) },
  { title: "Duration", class: "number", cell: (entry) => `${entry.duration_ms.toFixed(1)} ms` },
  { title: "Instance or error", cell: (entry) => entry.error ?? entry.instance ?? "" },
];

/** @param {{id: string}} props */
export function AccessLog({ id }) {
  /** @type {Resource<Api<"AccessLog">>} */
  const log = useResource(path`services/${id}/access-log`, { tail: ROWS }, { every: 5000 });
  const show = (/** @type {Api<"AccessLog">} */ { entries, missing }) => html`
    ${missing.length > 0 && html`<${Notice} tone="warning" title="Cannot read the access log on ${missing.join(", ")}" />`}
    <${Card} title="Latest requests" flush>
      <${Table} label="Latest requests" columns=${COLUMNS} rows=${entries.slice(-ROWS).reverse()} empty=${html`<${Empty} title="No requests" />`} />
    <//>
  `;
  return html`<${Loaded} resource=${log}>${show}<//>`;
}
