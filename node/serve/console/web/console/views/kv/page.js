// Browses the coordination store: one node, its value and its children.
import { dateTime, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, useQuery } from "../../lib/router.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { pageOf, Pager, Table } from "../../ui/table.js";
import { Badge, Facts, None, Time } from "../../ui/values.js";

/** The store has no events. */
const POLL = { every: 3000 };

/** @param {string} path */
const linkTo = (path) => href("kv", { path });

/** @type {Column<Api<"KvNode">>[]} */
const COLUMNS = [
  {
    title: "Name",
    class: "wide",
    cell: ({ path, session }) => html`<a href=${linkTo(path)}>${path.split("/").at(-1)}</a> ${session && html`<${Badge} state="ephemeral" tone="neutral" />`}`,
  },
  { title: "Children", class: "number", cell: ({ children }) => number(children) },
  { title: "Bytes", class: "number", cell: ({ size }) => number(size) },
  { title: "Version", class: "number optional", cell: ({ version }) => number(version) },
  { title: "Modified", class: "number optional", cell: ({ modified_ms: ms }) => (ms > 0 ? html`<${Time} at=${ms / 1000} />` : html`<${None} />`) },
];

/** In the order of their bits. */
const PERMISSIONS = ["read", "write", "create", "delete", "admin"];

/** @type {Column<Api<"KvAcl">>[]} */
const ACL_COLUMNS = [
  { title: "Identity", class: "wide", cell: ({ scheme, id }) => html`<code>${scheme}:${id}</code>` },
  { title: "Permissions", cell: ({ permissions }) => PERMISSIONS.filter((_, bit) => permissions & (1 << bit)).join(", ") },
];

/** @param {{node: Api<"KvNode">}} props */
function Value({ node }) {
  const { value } = node;
  return html`
    <${Card}>
      <${Facts} items=${[
        ["Version", number(node.version)],
        ["Bytes", number(node.size)],
        ["Modified", node.modified_ms > 0 ? dateTime(node.modified_ms / 1000) : html`<${None} />`],
        ["Session", node.session ?? html`<${None} />`],
      ]} />
    <//>
    ${value && node.size > 0 && html`
      <${Card} title=${"text" in value ? "Value" : "Value, in Base64"}><pre class="kv-value">${"text" in value ? value.text : value.base64}</pre><//>
    `}
    ${node.acl.length > 0 && html`<${Card} title="ACL" flush><${Table} label="ACL" columns=${ACL_COLUMNS} rows=${node.acl} /><//>`}
  `;
}

export function Store() {
  const { path = "/", page } = useQuery();
  /** @type {Resource<Api<"KvList">>} */
  const own = useResource("kv", { path }, POLL);
  /** @type {Resource<Api<"KvList">>} */
  const list = useResource("kv", { path, depth: 1, values: false }, POLL);
  const above = path.slice(0, path.lastIndexOf("/")) || "/";
  const parent = path === "/" ? undefined : { title: above === "/" ? "Key-value store" : above, href: linkTo(above) };
  const node = parent && own.data?.nodes.find((it) => it.path === path);
  const empty = html`<${Empty} title=${parent && !node ? "This node does not exist" : "No children"}><p>Create one with <code>shoal kv put PATH VALUE</code>.</p><//>`;
  return html`
    <${Page} title=${parent ? path : "Key-value store"} parent=${parent}>
      ${node && html`<${Value} node=${node} />`}
      <${Card} title="Children" flush>
        <${Loaded} resource=${list}>${(/** @type {Api<"KvList">} */ { nodes }) => {
          const children = nodes.filter((it) => it.path !== path);
          return html`<${Table} label="Children" columns=${COLUMNS} rows=${pageOf(children, page)} empty=${empty} /><${Pager} total=${children.length} />`;
        }}<//>
      <//>
      ${list.data?.next && html`<p class="muted">These are the first children. <code>shoal kv list</code> lists all.</p>`}
    <//>
  `;
}
