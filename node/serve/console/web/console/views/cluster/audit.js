// The audit logs of all masters, newest first.
import { dateTime } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { setQuery, useQuery } from "../../lib/router.js";
import { Card, Empty, Loaded, Notice, Page } from "../../ui/layout.js";
import { Filter, SearchBox, Table } from "../../ui/table.js";
import { Badge, None } from "../../ui/values.js";

const ROWS = 50;

/** @typedef {Api<"AuditReport">["entries"][number]} Entry */

/** @type {Column<Entry>[]} */
const COLUMNS = [
  { title: "Time", cell: ({ time }) => dateTime(time) },
  { title: "Principal", cell: ({ principal }) => principal ?? html`<${None} />` },
  {
    title: "Action",
    class: "wide",
    cell: ({ action, object, detail, count }) => html`
      <span class="mono">${action}</span> <strong>${object}</strong>${count > 1 && html` <span class="muted">${count} times</span>`}
      ${detail && html`<div class="muted">${detail}</div>`}
    `,
  },
  { title: "Result", cell: ({ result }) => html`<${Badge} state=${result} tone=${{ ok: "good", unknown: "warning" }[String(result)] ?? "bad"} />` },
  { title: "Source", class: "mono optional", cell: ({ source }) => source ?? html`<${None} />` },
  { title: "Node", class: "optional", cell: ({ node }) => node },
];

export function Audit() {
  const { q, refused, until } = useQuery();
  /** @type {Resource<Api<"AuditReport">>} */
  const report = useResource("audit", { q, refused, until, limit: ROWS }, { every: 5000 });
  const controls = html`
    <${SearchBox} label="Search the audit log" />
    <${Filter} label="Result" name="refused" options=${[["", "All results"], ["true", "Only refused"]]} />
  `;
  return html`
    <${Page} title="Audit log" summary="The changes and the refused requests on all masters.">
      ${report.data?.unreachable.map(({ node, error }) => html`<${Notice} tone="warning" title="The entries of ${node} are missing">${error}<//>`)}
      <${Card} actions=${controls} flush>
        <${Loaded} resource=${report}>${(/** @type {Api<"AuditReport">} */ { entries }) => html`
          <${Table} label="Audit log" columns=${COLUMNS} rows=${entries.toReversed()} empty=${html`<${Empty} title="No entries" />`} />
          ${(until || entries.length === ROWS) && html`
            <nav class="pager row end" aria-label="Pages">
              <button disabled=${!until} onClick=${() => setQuery({ until: null })}>Newest</button>
              <button disabled=${entries.length < ROWS} onClick=${() => setQuery({ until: entries[0].time })}>Older</button>
            </nav>
          `}
        `}<//>
      <//>
    <//>
  `;
}
