// Notification channels and heartbeats. The API never returns their destinations.
import { ApiError, path, post } from "../../lib/api.js";
import { duration, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Action, report } from "../../ui/actions.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Time } from "../../ui/values.js";
import { useState } from "../../vendor/preact.js";
import { Masked } from "./credentials.js";

const KINDS = { webhook: "Webhook", slack: "Slack", mattermost: "Mattermost", mail: "Mail" };

/** @typedef {Api<"ChannelSummary">} Channel */

/** @param {Channel} channel */
function subscriptions({ problems, events }) {
  const all = [...problems.map((severity) => `${severity}s`), ...(events ?? ["all events"])];
  return all.join(", ") || "nothing";
}

/** @param {Channel} channel */
function stateOf({ shadowed, failure, pending }) {
  if (shadowed) return html`<${Badge} state="unused" tone="warning" /> A channel in the master's file has this name.`;
  return html`
    <${Badge} state=${failure ? "failing" : "active"} tone=${failure ? "bad" : "good"} />
    ${pending > 0 && ` ${number(pending)} queued`}
    ${failure && html`<p class="muted">${failure.error} (began <${Time} at=${failure.since} />)</p>`}
  `;
}

/** @param {Channel} channel */
function actionsOf({ name, source, shadowed }) {
  const test = async () => {
    const { delivered, error } = /** @type {Api<"ChannelTest">} */ (await post(path`channels/${name}/test`));
    report(delivered ? `${name} accepted the test` : new ApiError(200, { error: `the test of ${name} failed`, detail: error ?? "" }));
  };
  return html`
    ${!shadowed && html`<${Action} small label="Test" needs="POST channels/{channel}/test" run=${test} />`}
    ${" "}
    ${source === "stored" && html`
      <${Action} small label="Remove" kind="danger" needs="POST channels/{channel}/remove" confirm="Remove ${name}?" done="Removed ${name}"
        run=${() => post(path`channels/${name}/remove`)}>
        <p>The cluster stops sending to it, and deletes its destination.</p>
      <//>
    `}
  `;
}

/** @type {(own: Column<Channel>[]) => Column<Channel>[]} */
const columns = (own) => [
  { title: "Name", cell: ({ name }) => html`<strong>${name}</strong>` },
  ...own,
  { title: "Defined in", class: "optional", cell: ({ source }) => (source === "file" ? "the master's file" : "the cluster") },
  { title: "State", class: "wide", cell: stateOf },
  { title: "Actions", cell: actionsOf },
];
const CHANNELS = columns([{ title: "Kind", cell: ({ kind }) => kind }, { title: "Receives", class: "wrap", cell: subscriptions }]);
const HEARTBEATS = columns([{ title: "Every", cell: ({ every_seconds: seconds }) => duration(seconds ?? 0) }]);

/** @type {(form: FormData, name: string) => string} */
const text = (form, name) => String(form.get(name) ?? "").trim();

/** @param {FormData} form */
function addChannel(form) {
  const [kind, url] = [text(form, "kind"), text(form, "url")];
  return post("channels/create", {
    name: text(form, "name"),
    [kind]: kind === "mail" ? { server: url, from: text(form, "from"), to: text(form, "to").split(/\s*,\s*/) } : url,
    secret: text(form, "secret") || null,
    problems: form.getAll("problems"),
    events: form.has("events") ? null : [],
  });
}

/** @param {FormData} form */
const addHeartbeat = (form) => post("channels/create", { name: text(form, "name"), heartbeat: text(form, "url"), every_seconds: Number(form.get("every")) });

const nameField = () => html`<label class="field">Name<input name="name" required autocomplete="off" maxlength="64" /></label>`;

/** @param {{title: string, example: string}} props */
function Url({ title, example }) {
  return html`<label class="field">${title}<input name="url" type="url" required autocomplete="off" spellcheck=${false} placeholder=${example} /></label>`;
}

function ChannelFields() {
  const [kind, setKind] = useState("webhook");
  return html`
    ${nameField()}
    <label class="field">
      Kind
      <select name="kind" onChange=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => setKind(event.currentTarget.value)}>
        ${Object.entries(KINDS).map(([value, title]) => html`<option value=${value}>${title}</option>`)}
      </select>
    </label>
    ${kind === "mail" ? html`
      <${Url} title="Server" example="smtps://USER:PASSWORD@HOST:465" />
      <label class="field">From<input name="from" type="email" required /></label>
      <label class="field">To, separated by commas<input name="to" type="email" multiple required /></label>
    ` : html`<${Url} title="URL" example="https://" />`}
    ${kind === "webhook" && html`<label class="field">Signing key (optional)<${Masked} name="secret" /></label>`}
    <fieldset>
      <legend>Receives</legend>
      <label class="check"><input type="checkbox" name="problems" value="error" defaultChecked /> Problems that are errors</label>
      <label class="check"><input type="checkbox" name="problems" value="warning" /> Problems that are warnings</label>
      <label class="check"><input type="checkbox" name="events" /> Events of jobs and services</label>
    </fieldset>
  `;
}

/** @param {Api<"ChannelList">} list */
function Lists({ channels }) {
  const { heartbeats = [], others = [] } = Object.groupBy(channels, ({ kind }) => (kind === "heartbeat" ? "heartbeats" : "others"));
  const rowKey = (/** @type {Channel} */ { source, name }) => `${source}/${name}`;
  const channel = html`
    <${Action} small label="Add channel" needs="POST channels/create" confirm="Add a channel" done="Added the channel" run=${addChannel}><${ChannelFields} /><//>
  `;
  const heartbeat = html`
    <${Action} small label="Add heartbeat" needs="POST channels/create" confirm="Add a heartbeat" done="Added the heartbeat" run=${addHeartbeat}>
      ${nameField()}
      <${Url} title="URL" example="https://" />
      <label class="field">Interval in seconds<input name="every" type="number" min="1" required defaultValue="60" /></label>
    <//>
  `;
  return html`
    <${Card} title="Channels" actions=${channel} flush>
      <${Table} label="Channels" columns=${CHANNELS} rows=${others} rowKey=${rowKey}
        empty=${html`<${Empty} title="No channels"><p>A channel gets one message when a problem begins, and one when it ends.</p><//>`} />
    <//>
    <${Card} title="Heartbeats" actions=${heartbeat} flush>
      <${Table} label="Heartbeats" columns=${HEARTBEATS} rows=${heartbeats} rowKey=${rowKey}
        empty=${html`<${Empty} title="No heartbeats"><p>The leader calls a URL while it has a quorum, so that an outside service notices a dead cluster.</p><//>`} />
    <//>
  `;
}

export function Notifications() {
  return html`
    <${Page} title="Notifications" summary="The cluster stores destinations encrypted, which needs TLS, and never shows them again.">
      <${Loaded} resource=${useResource("channels")}>${Lists}<//>
    <//>
  `;
}
