// The active faults, and the buttons that halt them.
import { ApiError, path, request } from "../../lib/api.js";
import { duration, plural, shortId } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { useStore } from "../../lib/store.js";
import { Action, report } from "../../ui/actions.js";
import { Card, Empty, Loaded } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Bar, None, now } from "../../ui/values.js";

const HALT = "DELETE chaos/faults/{fault}";
/** Faults have no events. */
const POLL_MS = 1000;
const SHOWN_TARGETS = 6;

/** @type {Column<Api<"Fault">>[]} */
const COLUMNS = [
  { title: "Fault", cell: ({ name, spec }) => html`<strong>${name}</strong><div class="muted">${effectOf(spec)}</div>` },
  { title: "Targets", class: "wide", cell: (fault) => html`<${Targets} ...${fault} />` },
  { title: "Injected by", class: "optional", cell: ({ caller }) => caller ?? html`<${None} />` },
  { title: "State", class: "optional", cell: ({ state }) => html`<${Badge} state=${state} tone=${state === "active" ? "warning" : "busy"} />` },
  { title: "Time left", cell: (fault) => html`<${TimeLeft} ...${fault} />` },
];

/** @type {Column<Api<"Fault">>} */
const ACTIONS = {
  title: "Actions",
  class: "number",
  cell: ({ name }) => html`<${Action} small kind="danger" label="Halt" needs=${HALT} run=${() => halt("DELETE", path`chaos/faults/${name}`)} />`,
};

/**
 * Such as `loss agents · 20% · peers: masters`.
 * @param {Api<"FaultSpec">} spec
 */
function effectOf({ action, target, loss, latency, size, workers, direction, peers }) {
  const oneWay = direction && direction !== "both" && `${direction}bound`;
  const amount = latency ?? size ?? (loss ? `${loss}%` : workers && plural(workers, "worker"));
  return [`${action} ${target}`, amount, oneWay, peers?.length && `peers: ${peers.join(" ")}`].filter(Boolean).join(" · ");
}

/**
 * Fails if a node did not confirm, so that the message stays until it is dismissed.
 * @param {string} method
 * @param {string} route
 */
async function halt(method, route) {
  /** @type {Api<"Halted">} */
  const { faults, unreached } = await (await request(route, { method })).json();
  const hint = "The fault ends there at its time limit, or when the node is reachable again. `shoal chaos halt --data DIR` on its machine ends it now.";
  if (unreached.length > 0) throw new ApiError(0, { error: `the halt did not reach ${unreached.join(", ")}`, hint });
  report(faults.length > 0 ? `Halted ${plural(faults.length, "fault")}` : "No fault was active");
}

/** @param {Api<"Fault">} fault */
function Targets({ spec, nodes }) {
  const isOnMasters = ["masters", "leader", "followers"].includes(spec.target);
  const targets = nodes.flatMap(({ name, tasks }) => {
    const node = html`<a href=${isOnMasters ? href("masters") : link.agent(name)}>${name}</a>`;
    if (spec.target === "tasks") return tasks.map((task) => html`<a href=${link.task(task)}>${shortId(task)}</a> on ${node}`);
    return [html`${node}${tasks.length > 0 && ` with ${plural(tasks.length, "task")}`}`];
  });
  const more = targets.length - SHOWN_TARGETS;
  return html`
    <ul class="fault-targets">
      ${targets.slice(0, SHOWN_TARGETS).map((target) => html`<li>${target}</li>`)}
      ${more > 0 && html`<li class="muted">and ${more} more</li>`}
    </ul>
  `;
}

/** @param {Api<"Fault">} fault */
function TimeLeft({ started, expires }) {
  const total = expires - started;
  const left = Math.min(total, expires - useStore(now));
  const text = left > 0 ? duration(Math.max(1, Math.round(left))) : "expired";
  return html`<div class="meter">${text}<${Bar} total=${total} label="${text} of ${duration(total)}" segments=${[{ value: left, tone: "warning" }]} /></div>`;
}

/** @param {{hideIfEmpty?: boolean}} props */
export function ActiveFaults({ hideIfEmpty }) {
  /** @type {Resource<Api<"FaultList">>} */
  const list = useResource(can("GET chaos/faults") ? "chaos/faults" : null, {}, { every: POLL_MS });
  const count = list.data?.faults.length ?? 0;
  if (hideIfEmpty && count === 0) return null;
  const haltAll = html`<${Action} small kind="danger" label="Halt all" needs="POST chaos/halt" run=${() => halt("POST", "chaos/halt")} />`;
  return html`
    <${Card} title=${count > 0 ? plural(count, "active fault") : "Active faults"} actions=${count > 0 && haltAll} flush>
      <${Loaded} resource=${list}>${(/** @type {Api<"FaultList">} */ { faults }) => html`
        <${Table} label="Active faults" columns=${can(HALT) ? [...COLUMNS, ACTIONS] : COLUMNS} rows=${faults} rowKey=${(/** @type {Api<"Fault">} */ row) => row.name}
          empty=${html`<${Empty} title="No active faults"><p>Inject one with <code>shoal chaos inject pause tasks --service NAME</code>.</p><//>`} />
      `}<//>
    <//>
  `;
}
