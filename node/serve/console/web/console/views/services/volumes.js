// The volumes of a service: its named volumes, and moves, restores and snapshots.
import { path, post, request } from "../../lib/api.js";
import { bytes, duration, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Notice } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Time } from "../../ui/values.js";

/** @param {{name: string, index?: number | null}} volume */
const owner = ({ name, index }) => (typeof index === "number" ? `${name} #${index}` : name);

/** @type {Column<Api<"VolumeTransfer">>[]} */
const TRANSFERS = [
  { title: "Volumes", cell: owner },
  { title: "From", cell: ({ from, snapshot, backup }) => (backup ? `backup ${backup}` : snapshot ? `snapshot ${snapshot}` : from) },
  { title: "To", cell: ({ to }) => to },
  { title: "State", cell: ({ phase }) => html`<${Badge} state=${phase} />` },
  { title: "Progress", class: "wide", cell: (row) => row.error ?? (row.ended ? "" : `${bytes(row.copied_bytes)} of ${bytes(row.total_bytes)}`) },
  { title: "Started", class: "number", cell: ({ started }) => html`<${Time} at=${started} />` },
  {
    title: "Actions",
    cell: ({ name, index, ended }) => !ended && html`
      <${Action} label="Cancel" small needs="POST volumes/cancel" done="Cancelled" run=${() => post("volumes/cancel", { name, index })} />
    `,
  },
];

/** @type {Column<Api<"VolumeSnapshot">>[]} */
const SNAPSHOTS = [
  { title: "Snapshot", cell: ({ id }) => html`<code>${id}</code>` },
  { title: "Volumes", class: "wide", cell: ({ volumes }) => [...new Set(volumes.map(owner))].join(", ") },
  { title: "Stored on", cell: ({ agent, available }) => (available ? agent : `${agent} (unavailable)`) },
  { title: "Size", class: "number", cell: (row) => bytes(row.size_bytes) },
  { title: "Frozen", class: "number", cell: (row) => `${number(row.frozen_ms)} ms` },
  { title: "Age", class: "number", cell: (row) => duration(row.age_seconds) },
  { title: "Actions", cell: (row) => row.available && html`<${RestoreActions} point=${{ ...row, kind: "snapshot" }} />` },
];

/** @type {Column<Api<"VolumeProtection">>[]} */
const PROTECTION = [
  { title: "Volumes", cell: owner },
  { title: "Last copy", cell: ({ last_copy: copy }) => (copy ? `${duration(copy.age_seconds)} old, on ${copy.agent}` : "none") },
  {
    title: "Lost writes",
    class: "wide",
    cell: ({ lost, unacknowledged = [] }) => {
      const all = unacknowledged.length > 0 || !lost ? unacknowledged : [lost];
      return all.length === 0 ? "none" : all.map(({ from, until }) => html`<div>up to ${duration(Math.max(0, until - from))}, <${Time} at=${from} /></div>`);
    },
  },
  {
    title: "Actions",
    cell: ({ name, index, unacknowledged = [] }) => unacknowledged.length > 0 && html`
      <${Action} label="Acknowledge" small needs="POST volumes/acknowledge" done="Acknowledged" run=${() => post("volumes/acknowledge", { name, index })} />
    `,
  },
];

/**
 * Sends a request that may take long, and therefore reports its error with status 200.
 * @param {string} route
 * @param {object} body
 */
async function postSlowly(route, body) {
  const response = await request(route, { method: "POST", body, signal: new AbortController().signal });
  /** @type {{error?: string}} */
  const { error } = await response.json();
  if (error) throw new Error(error);
}

/** @param {{point: Api<"RestorePoint">}} props */
function RestoreActions({ point: { id, kind, taken, volumes } }) {
  const { name, index } = volumes[0] ?? { name: "", index: null };
  const beside = (/** @type {FormData} */ form) => {
    const volume = volumes[Number(form.get("volume"))];
    return postSlowly("volumes/restore", { ...volume, at: id, into: form.get("into") });
  };
  return html`
    <div class="row">
      <${Action} label="Restore" kind="danger" small needs="POST volumes/restore" confirm="Restore ${kind} ${id}?" done="Restore of ${name} started"
        run=${() => postSlowly("volumes/restore", { name, index, at: id, replace: true })}>
        <p>
          This discards the writes to ${[...new Set(volumes.map(owner))].join(", ")} after the ${kind}, which was taken <${Time} at=${taken} />.
          ${" "}The services that use the data restart, and the current data goes to the trash.
        </p>
      <//>
      <${Action} label="Restore a copy" small needs="POST volumes/restore" confirm="Restore ${kind} ${id} into a new volume" run=${beside} done="Copy restored">
        <p>The original stays as it is, and no service starts on the copy.</p>
        <label class="field">
          Volume<select name="volume">${volumes.map((it, at) => html`<option value=${at}>${owner(it)}${it.path === "." ? "" : `: ${it.path}`}</option>`)}</select>
        </label>
        <label class="field">Full name of the new volume<input name="into" required /></label>
      <//>
    </div>
  `;
}

/** @type {Column<Api<"RestorePoint">>[]} */
const BACKUPS = [
  { title: "Backup", cell: ({ id }) => html`<code>${id}</code>` },
  { title: "Volumes", class: "wide", cell: ({ volumes }) => [...new Set(volumes.map(owner))].join(", ") },
  { title: "Size", class: "number", cell: (row) => bytes(row.size_bytes) },
  { title: "Age", class: "number", cell: (row) => duration(row.age_seconds) },
  { title: "Actions", cell: (point) => point.available && html`<${RestoreActions} point=${point} />` },
];

/** @type {Column<Api<"NamedVolume">>[]} */
const NAMED = [
  { title: "Volume", cell: ({ name }) => name },
  { title: "Agent", cell: ({ agent }) => agent },
  { title: "Agent status", cell: (row) => html`<${Badge} state=${row.agent_status} />` },
  {
    title: "Used by",
    class: "wide",
    cell: (row) => html`
      <div class="row">${row.used_by.map((user) => html`<a href=${user.startsWith("/") ? link.service(user) : link.job(user)}>${user}</a>`)}</div>
    `,
  },
];

/** @param {{selects: (volume: Api<"NamedVolume">) => boolean}} props */
export function NamedVolumes({ selects }) {
  /** @type {Resource<Api<"NamedVolumeList">>} */
  const list = useResource(can("GET named-volumes") ? "named-volumes" : null);
  const rows = list.data?.named_volumes.filter(selects) ?? [];
  return rows.length > 0 && html`<${Card} title="Named volumes" flush><${Table} label="Named volumes" columns=${NAMED} rows=${rows} /><//>`;
}

/** @param {{name: string}} props */
export function Volumes({ name }) {
  /** @type {Resource<Api<"VolumeTransferList">>} */
  const moves = useResource("volumes/transfers", { name }, { every: 2000 });
  /** @type {Resource<Api<"VolumeSnapshotList">>} */
  const taken = useResource("volumes/snapshots", { name }, { every: 2000 });
  /** @type {Resource<Api<"RestorePointList">>} Each request lists the off-site target. */
  const points = useResource("volumes/restore-points", { name }, { every: 60000 });
  const backups = points.data?.restore_points?.filter(({ kind }) => kind === "backup") ?? [];
  /** @type {Resource<Api<"Detail">>} */
  const detail = useResource(path`status/${name}`, {}, { every: 2000 });
  const copies = detail.data?.service?.volumes ?? [];
  const move = (/** @type {FormData} */ form) => {
    return post("volumes/move", { name, to: form.get("to"), index: form.get("index") ? Number(form.get("index")) : null });
  };
  const snapshot = () => postSlowly("volumes/snapshot", { name });
  const moveAction = html`
    <${Action} label="Move" small needs="POST volumes/move" confirm="Move the volumes of ${name}" run=${move} done="Move of ${name} started">
      <p>The data is copied while the service runs. The instance then stops briefly, and starts on the target.</p>
      <label class="field">Target agent<input name="to" required /></label>
      <label class="field">Instance index, if several have volumes<input type="number" name="index" min="0" /></label>
    <//>
  `;
  const snapshotAction = html`<${Action} label="Take snapshot" small needs="POST volumes/snapshot" run=${snapshot} done="Snapshot of ${name} stored" />`;
  const rowKey = (/** @type {{id: string | number}} */ { id }) => id;
  return html`
    <${NamedVolumes} selects=${(/** @type {Api<"NamedVolume">} */ volume) => volume.used_by.includes(name)} />
    ${copies.length > 0 && html`<${Card} title="Protection" flush><${Table} label="Protection" columns=${PROTECTION} rows=${copies} /><//>`}
    <${Loaded} resource=${taken}>${(/** @type {Api<"VolumeSnapshotList">} */ { snapshots }) => html`
      <${Card} title="Snapshots" actions=${snapshotAction} flush>
        <${Table} label="Snapshots" columns=${SNAPSHOTS} rows=${[...snapshots].reverse()} rowKey=${rowKey}
          empty=${html`<${Empty} title="No snapshots" />`} />
      <//>
    `}<//>
    ${points.data?.incomplete && html`<${Notice}>Off-site backups may be missing: ${points.data.incomplete}<//>`}
    ${backups.length > 0 && html`
      <${Card} title="Off-site backups" flush><${Table} label="Off-site backups" columns=${BACKUPS} rows=${backups.reverse()} rowKey=${rowKey} /><//>
    `}
    <${Loaded} resource=${moves}>${(/** @type {Api<"VolumeTransferList">} */ { transfers }) => html`
      <${Card} title="Moves and restores" actions=${moveAction} flush>
        <${Table} label="Moves and restores" columns=${TRANSFERS} rows=${[...transfers].reverse()} rowKey=${rowKey}
          empty=${html`<${Empty} title="No recent moves" />`} />
      <//>
    `}<//>
  `;
}
