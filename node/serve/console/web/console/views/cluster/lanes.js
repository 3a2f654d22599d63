// The lanes, with their slots and queues.
import { path, request } from "../../lib/api.js";
import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Notice, Page } from "../../ui/layout.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, Meter } from "../../ui/values.js";

const REMOVE = "DELETE lanes/{lane}";

/** @param {Api<"LaneRow">} lane */
function stateOf({ slots, outdated, queued }) {
  if (slots === 0) return html`<${Badge} state="no slots" tone="warning" />`;
  return html`<${Badge} state=${outdated > 0 ? "updating" : queued > 0 ? "queued" : "ready"} />`;
}

/** @type {Column<Api<"LaneRow">>[]} */
const COLUMNS = [
  { title: "Lane", class: "wide", cell: ({ name }) => html`<strong>${name}</strong>` },
  { title: "State", cell: stateOf },
  { title: "Busy slots", cell: ({ busy, slots }) => html`<${Meter} value=${busy} total=${slots} />` },
  { title: "Queued", class: "number", cell: ({ queued }) => number(queued) },
  { title: "Agents", class: "number", cell: ({ agents }) => number(agents) },
];

/** @type {Column<Api<"LaneRow">>} */
const ACTIONS = {
  title: "Actions",
  class: "number",
  cell: ({ name }) => html`
    <${Action} small kind="danger" label="Remove" needs=${REMOVE} confirm="Remove the lane ${name}?"
      run=${() => request(path`lanes/${name}`, { method: "DELETE" })} done="The lane is removed">
      <p>Its running tasks finish, and it accepts no new ones.</p>
    <//>
  `,
};

export function Lanes() {
  /** @type {Resource<Api<"Lanes">>} */
  const list = usePage("lanes", {}, { every: 5000 });
  return html`
    <${Page} title="Lanes" summary="A lane reserves slots on agents for short tasks, which start without a master.">
      ${list.data?.warnings.map((warning) => html`<${Notice} tone="warning">${warning}<//>`)}
      <${Card} actions=${html`<${SearchBox} label="Search lanes" />`} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"Lanes">} */ { lanes, total }) => html`
          <${Table} label="Lanes" columns=${can(REMOVE) ? [...COLUMNS, ACTIONS] : COLUMNS} rows=${lanes} rowKey=${(/** @type {Api<"LaneRow">} */ row) => row.name}
            empty=${html`<${Empty} title="No lanes"><p>Deploy a spec with a <code>[lane.NAME]</code> table, then use <code>shoal run --lane NAME</code>.</p><//>`} />
          <${Pager} total=${total} />
        `}<//>
      <//>
    <//>
  `;
}
