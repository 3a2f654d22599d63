// The progress of `shoal upgrade apply`.
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Card, Notice } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, None } from "../../ui/values.js";

/** @type {Record<string, string>} */
const TONES = {
  running: "busy", upgrading: "busy", downloading: "busy", complete: "good", halted: "bad", failed: "bad", refused: "bad", overdue: "warning",
};

/** @type {Column<Api<"NodeUpgrade">>[]} */
const COLUMNS = [
  { title: "Node", cell: ({ name }) => name },
  { title: "Site", class: "optional", cell: ({ site }) => site ?? html`<${None} />` },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} tone=${TONES[state] ?? "neutral"} />` },
  {
    title: "Detail",
    class: "wide",
    cell: (node) => node.detail ?? (node.command_path ? `older package: backups must use ${node.command_path}` : html`<${None} />`),
  },
];

export function Upgrade() {
  /** @type {Resource<Api<"UpgradeStatus">>} */
  const { data } = useResource("upgrade", {}, { every: 5000 });
  if (!data?.rollout || data.rollout.state === "cancelled") return null;
  const { version, state, reason, nodes } = data.rollout;
  const upgraded = nodes.filter((node) => node.state === "upgraded").length;
  const rows = nodes.filter((node) => node.detail || node.command_path || ["upgrading", "downloading"].includes(node.state));
  return html`
    <${Notice} tone=${TONES[state] ?? "neutral"} title="Upgrade to ${version}: ${state.replace("_", " ")}">
      <p>${upgraded} of ${plural(nodes.length, "node")} upgraded${reason ? `; ${reason}` : ""}.</p>
    <//>
    ${rows.length > 0 && html`
      <${Card} flush><${Table} label="Upgrade" columns=${COLUMNS} rows=${rows} rowKey=${(/** @type {Api<"NodeUpgrade">} */ row) => row.name} /><//>
    `}
  `;
}
