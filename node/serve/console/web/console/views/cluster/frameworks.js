// The frameworks: Shoal's own schedulers, and those that use the Mesos API.
import { path, post } from "../../lib/api.js";
import { number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, None } from "../../ui/values.js";

const TEARDOWN = "POST frameworks/{framework}/teardown";
/** What each of Shoal's own frameworks runs, by its id. */
const BUILT_IN = new Map([
  ["shoal-services", "services"],
  ["shoal-jobs", "jobs"],
  ["shoal-runs", "single runs"],
  ["shoal-pins", "standbys and lanes"],
]);

/** @typedef {Api<"FrameworkList">["frameworks"][number]} Framework */

/** @type {Column<Framework>[]} */
const COLUMNS = [
  {
    title: "Name",
    class: "wide",
    cell: ({ name, id }) => html`<strong>${BUILT_IN.has(id) ? id : name}</strong> <span class="muted">${BUILT_IN.has(id) ? `built in, for ${BUILT_IN.get(id)}` : id}</span>`,
  },
  { title: "Status", cell: ({ status }) => html`<${Badge} state=${status} />` },
  { title: "Roles", cell: ({ roles }) => roles.slice(0, 3).join(", ") + (roles.length > 3 ? ", …" : "") || html`<${None} />` },
  { title: "Tasks", class: "number", cell: ({ id, tasks }) => html`<a href=${href("tasks", { framework: id })}>${plural(tasks, "task")}</a>` },
  { title: "Offers", class: "number", cell: ({ offers }) => number(offers) },
];

/** @type {Column<Framework>} */
const ACTIONS = {
  title: "Actions",
  class: "number",
  cell: ({ id, name, tasks }) => !BUILT_IN.has(id) && html`
    <${Action} small kind="danger" label="Tear down" needs=${TEARDOWN} confirm="Tear down ${name}?"
      run=${() => post(path`frameworks/${id}/teardown`)} done="The framework is removed">
      <p>This kills its ${plural(tasks, "task")}. The framework cannot subscribe with this id again.</p>
    <//>
  `,
};

export function Frameworks() {
  /** @type {Resource<Api<"FrameworkList">>} */
  const list = usePage("frameworks");
  return html`
    <${Page} title="Frameworks" summary="Frameworks receive offers of free resources, and decide what to launch.">
      <${Card} actions=${html`<${SearchBox} label="Search frameworks" />`} flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"FrameworkList">} */ { frameworks, total }) => html`
          <${Table} label="Frameworks" columns=${can(TEARDOWN) ? [...COLUMNS, ACTIONS] : COLUMNS} rows=${frameworks}
            rowKey=${(/** @type {Framework} */ row) => row.id}
            empty=${html`<${Empty} title="No frameworks"><p>A Mesos framework subscribes at <code>/api/v1/scheduler</code>.</p><//>`} />
          <${Pager} total=${total} />
        `}<//>
      <//>
    <//>
  `;
}
