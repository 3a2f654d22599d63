// The masters, their quorum, and the state of upgrades and backups.
import { post } from "../../lib/api.js";
import { duration, number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Loaded, Notice, Page } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Facts, None, Time } from "../../ui/values.js";
import { Upgrade } from "./upgrade.js";

const SLOW = { every: 30_000 };

/** @type {(one: Api<"QuorumMaster">, other: Api<"QuorumMaster">) => number} */
const byName = (one, other) => (one.name ?? "").localeCompare(other.name ?? "");

/** @param {Api<"QuorumMaster">} master */
function actionsOf({ name, raft_id: master, role, voter, status }) {
  if (status !== "alive") {
    return html`
      <${Action} small kind="danger" label="Remove" needs="POST quorum/remove" confirm="Remove ${name ?? master} from the quorum?"
        run=${() => post("quorum/remove", { master })} done="The master is removed">
        <p>It no longer counts towards the majority, and halts if it returns with its old data.</p>
      <//>
    `;
  }
  return voter && role !== "leader" && html`
    <${Action} small label="Make leader" needs="POST quorum/transfer" confirm="Transfer the leadership to ${name}?"
      run=${() => post("quorum/transfer", { master })} done="${name} is the leader">
      <p>Changes wait for a moment. Tasks keep running.</p>
    <//>
  `;
}

/** @type {Column<Api<"QuorumMaster">>[]} */
const COLUMNS = [
  { title: "Name", cell: ({ name, raft_id: id }) => html`<strong>${name ?? id}</strong>` },
  { title: "Role", cell: ({ role, voter }) => (role === "leader" ? html`<${Badge} state="leader" tone="busy" />` : voter ? "voter" : "spare") },
  {
    title: "Gossip",
    cell: ({ status, missing_seconds: missing }) => html`
      <${Badge} state=${status} />${missing ? html`<span class="muted"> for ${duration(missing)}</span>` : null}
    `,
  },
  { title: "API address", class: "mono wide", cell: ({ http }) => http ?? html`<${None} />` },
  { title: "Peer address", class: "mono optional", cell: ({ peer }) => peer ?? html`<${None} />` },
];

export function Masters() {
  /** @type {Resource<Api<"Quorum">>} */
  const quorum = useResource("quorum");
  const actions = can("POST quorum/transfer") ? [{ title: "Actions", class: "number", cell: actionsOf }] : [];
  return html`
    <${Page} title="Masters" summary="The masters replicate the ledger. A majority of the voters must be alive.">
      <${Loaded} resource=${quorum}>${(/** @type {Api<"Quorum">} */ data) => html`
        <${Tolerance} ...${data} />
        <${Card} flush><${Table} label="Masters" columns=${[...COLUMNS, ...actions]} rows=${data.masters.toSorted(byName)} rowKey=${(/** @type {Api<"QuorumMaster">} */ row) => row.raft_id} /><//>
        <${Upgrade} />
        <div class="halves">
          <${Ledger} ...${data} />
          ${can("GET backups") && html`<${Backups} />`}
        </div>
        ${can("GET offsite") && html`<${Offsite} />`}
      `}<//>
    <//>
  `;
}

/** @param {Api<"Quorum">} quorum */
function Tolerance({ masters, leader }) {
  const voters = masters.filter(({ voter }) => voter);
  const alive = voters.filter(({ status }) => status === "alive").length;
  const spare = alive - (Math.floor(voters.length / 2) + 1);
  const counts = `${alive} of ${plural(voters.length, "voter")} alive`;
  if (spare < 0 || !leader) return html`<${Notice} tone="bad" title="No quorum: ${counts}"><p>Tasks keep running, and changes are refused.</p><//>`;
  const tone = alive < voters.length ? "warning" : spare === 0 ? "neutral" : "good";
  const margin = spare === 0 ? "Losing one master stops all changes." : `The cluster tolerates the loss of ${plural(spare, "master")}.`;
  return html`<${Notice} tone=${tone} title=${counts}><p>${margin}</p><//>`;
}

/** @param {Api<"Quorum">} quorum */
function Ledger({ cluster, term, index, replace_dead_seconds: replace }) {
  /** @type {Resource<Api<"UpgradeStatus">>} */
  const { data } = useResource("upgrade", {}, SLOW);
  const versions = (/** @type {Api<"NodeVersion">[]} */ nodes) => [...new Set(nodes.map(({ version }) => version ?? "unknown"))].join(", ") || null;
  const items = [
    ["Index", number(index)],
    ["Term", number(term)],
    ["A spare replaces a voter after", replace > 0 ? duration(replace) : null],
    ["Format level", data && (data.level < data.target_level ? `${data.level}, upgrade not finalized` : data.level)],
    ["Version of masters", data && versions(data.masters)],
    ["Version of agents", data && versions(data.agents)],
    ["Cluster id", cluster && html`<div class="mono truncate" title=${cluster}>${cluster}</div>`],
  ];
  return html`<${Card} title="Ledger"><${Facts} items=${items} /><//>`;
}

function Backups() {
  /** @type {Resource<Api<"ScheduledBackups">>} */
  const backups = useResource("backups", {}, SLOW);
  return html`
    <${Card} title="Scheduled backups">
      <${Loaded} resource=${backups}>${(/** @type {Api<"ScheduledBackups">} */ data) => html`
        <div class="stack">
          ${data.error && html`<${Notice} tone="bad" title="The last backup failed">${data.error}<//>`}
          <${Facts} items=${[
            ["Master", data.master],
            ["Interval", data.interval_seconds ? duration(data.interval_seconds) : "off"],
            ["Newest", html`<${Time} at=${Math.max(0, ...data.backups.map(({ taken }) => taken))} />`],
            ["Kept", `${data.backups.length} of ${data.keep}`],
          ]} />
        </div>
      `}<//>
    <//>
  `;
}

function Offsite() {
  /** @type {Resource<Api<"OffsiteStatus">>} */
  const { data } = useResource("offsite", {}, SLOW);
  if (!data?.location) return null;
  const problem = data.damage[0] ?? data.prune_error;
  const items = data.items.map(({ name, taken, stale, error }) => [name, html`<${Time} at=${taken ?? 0} /> ${error ?? (stale ? "stale" : "")}`]);
  return html`
    <${Card} title="Off-site backups">
      <div class="stack">
        ${problem && html`<${Notice} tone="bad" title="The target has a problem">${problem}<//>`}
        <${Facts} items=${[["Target", data.location], ["Interval", data.paused ? "paused" : duration(data.every_seconds)], ...items]} />
      </div>
    <//>
  `;
}
