// API tokens.
import { path, post } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { can, session } from "../../lib/session.js";
import { Action, report } from "../../ui/actions.js";
import { Card, Empty, Notice, Page } from "../../ui/layout.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Badge, None, Time } from "../../ui/values.js";
import { useState } from "../../vendor/preact.js";
import { DAY, ShownOnce, WithTls } from "./credentials.js";

const REVOKE = "POST tokens/{token}/revoke";
const ROLES = {
  viewer: "reads state and logs",
  operator: "also restarts, scales and rolls back",
  deployer: "also manages workloads and secrets",
  admin: "also manages the cluster",
  metrics: "reads only metrics",
};

/** @typedef {Api<"TokenInfo">} Token */

/** @param {Token} token */
function extras({ allow_root: root, allow_container_root: containerRoot, allow_chaos: chaos, allow_host: host, publish_ports: ports }) {
  const all = [root ? "root" : containerRoot && "root in containers", chaos && "chaos", host && "hosts", ports && `ports ${ports.join("–")}`];
  return all.filter(Boolean).join(", ") || html`<${None} />`;
}

/** @type {Column<Token>[]} */
const COLUMNS = [
  { title: "Name", class: "wide", cell: ({ name, sso_rule: rule }) => html`<strong>${name}</strong>${rule && html` <span class="muted">single sign-on</span>`}` },
  { title: "Role", cell: ({ role }) => role },
  { title: "Prefix", cell: ({ prefix }) => prefix ?? html`<${None} />` },
  { title: "Also allowed", class: "optional", cell: extras },
  { title: "Created", class: "optional", cell: ({ created }) => html`<${Time} at=${created} />` },
  { title: "Expires", cell: ({ expires, expired }) => (expired ? html`<${Badge} state="expired" tone="bad" />` : expires ? html`<${Time} at=${expires} />` : "never") },
];

/** @param {{onCreated: (token: Api<"CreatedToken">) => void}} props */
function Create({ onCreated }) {
  const run = async (/** @type {FormData} */ form) => {
    const { name, role, prefix, days } = Object.fromEntries(form);
    onCreated(await post("tokens/create", { name, role, prefix: prefix || null, ttl_seconds: Number(days) * DAY || null, no_expiry: !days }));
  };
  return html`
    <${Action} label="Create token" kind="primary" needs="POST tokens/create" confirm="Create an API token" run=${run}>
      <label class="field">Name<input name="name" required autocomplete="off" /></label>
      <label class="field">
        Role
        <select name="role">${Object.entries(ROLES).map(([role, may]) => html`<option value=${role}>${role}: ${may}</option>`)}</select>
      </label>
      <label class="field">
        Prefix
        <input name="prefix" autocomplete="off" placeholder="None" />
        <span class="muted">Limits it to the workloads and secrets below a path, such as /shop.</span>
      </label>
      <label class="field">
        Expires after
        <select name="days">
          ${[90, 30, 7, 1, 365].map((days) => html`<option value=${days}>${days} ${days === 1 ? "day" : "days"}</option>`)}
          <option value="">Never</option>
        </select>
      </label>
    <//>
  `;
}

/** @param {{token: Token, isOwn: boolean}} props */
function Revoke({ token: { id, name }, isOwn }) {
  const run = async () => report(`Revoked ${name}`, /** @type {Api<"RevokedToken">} */ (await post(path`tokens/${id}/revoke`)).findings);
  return html`
    <${Action} small label="Revoke" kind="danger" needs=${REVOKE} confirm="Revoke ${name}?" run=${run}>
      <p>Requests with this token are refused, and a framework that uses it loses its access. This cannot be undone.</p>
      ${isOwn && html`
        <${Notice} tone="warning" title="You are signed in with this token">
          <p>If no admin token is left, root on a master can run <code>shoal cluster admin-token</code>.</p>
        <//>
      `}
    <//>
  `;
}

export function Tokens() {
  /** @type {Resource<Api<"TokenList">>} */
  const list = usePage("tokens");
  /** @type {Resource<Token>} */
  const own = useResource(session.value?.role ? "tokens/self" : null);
  const [created, setCreated] = useState(/** @type {Api<"CreatedToken"> | null} */ (null));
  // The session's permissions do not show that a token from single sign-on may not create tokens.
  const mayCreate = list.data && (!session.value?.role || (own.data && !own.data.sso_rule));
  const revoke = { title: "Actions", cell: (/** @type {Token} */ token) => html`<${Revoke} token=${token} isOwn=${token.id === own.data?.id} />` };
  return html`
    <${Page} title="API tokens" summary="Create one for each program, and for each person without single sign-on."
      actions=${mayCreate && html`<${Create} onCreated=${setCreated} />`}>
      ${own.data?.sso_rule && html`<${Notice}>You used single sign-on. To create a token, sign in with an admin token.<//>`}
      ${created && html`<${ShownOnce} title="The token ${created.name}" text=${created.token} onDone=${() => setCreated(null)} />`}
      <${WithTls} resource=${list} what="API tokens">${(/** @type {Api<"TokenList">} */ { tokens, total }) => html`
        <${Card} actions=${html`<${SearchBox} label="Search tokens" />`} flush>
          <${Table} label="API tokens" columns=${can(REVOKE) ? [...COLUMNS, revoke] : COLUMNS} rows=${tokens}
            rowKey=${(/** @type {Token} */ { id }) => id} empty=${html`<${Empty} title="No tokens" />`} />
          <${Pager} total=${total} />
        <//>
      `}<//>
    <//>
  `;
}
