// Secrets and their users. No view requests a value.
import { path, post } from "../../lib/api.js";
import { number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { href, link, navigate } from "../../lib/router.js";
import { session } from "../../lib/session.js";
import { Action, report } from "../../ui/actions.js";
import { Card, Empty, Loaded, Page } from "../../ui/layout.js";
import { ObjectLink } from "../../ui/problems.js";
import { Pager, SearchBox, Table, usePage } from "../../ui/table.js";
import { Facts, Time } from "../../ui/values.js";
import { useState } from "../../vendor/preact.js";
import { Masked, WithTls } from "./credentials.js";

const SET = "POST secrets/{secret}/set";
const VALUE_BYTES = 65_536;
const PARENT = { title: "Secrets", href: href("secrets") };
const INSTEAD = html`Until then, tasks can read secrets from files in the <code>secrets_dir</code> of their agent.`;

/** @type {Column<Api<"SecretSummary">>[]} */
const COLUMNS = [
  { title: "Name", class: "wide", cell: ({ name }) => html`<a href=${link.secret(name)}>${name}</a>` },
  { title: "Version", class: "number", cell: ({ version }) => number(version) },
  { title: "Updated", class: "number", cell: ({ updated }) => html`<${Time} at=${updated} />` },
];

/** @type {Column<Api<"SecretUser">>[]} */
const USERS = [
  { title: "Name", class: "wide", cell: (user) => html`<${ObjectLink} ...${user} />` },
  { title: "Kind", cell: ({ kind }) => kind },
];

/**
 * @param {string} name
 * @param {FormData} form
 */
async function store(name, form) {
  const bytes = new Uint8Array(await new Blob([form.get("value") ?? form.get("file") ?? ""]).arrayBuffer());
  const value = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const stored = /** @type {Api<"StoredSecret">} */ (await post(path`secrets/${name}/set`, { value }));
  report(`Stored version ${stored.version} of ${stored.name}`, stored.findings);
}

function ValueFields() {
  const [hasFile, setHasFile] = useState(false);
  const choose = (/** @type {{currentTarget: HTMLInputElement}} */ { currentTarget: input }) => {
    const file = input.files?.[0];
    input.setCustomValidity(file && file.size > VALUE_BYTES ? "A secret has at most 64 KiB." : "");
    setHasFile(file !== undefined);
  };
  return html`
    <label class="field">Value<${Masked} name="value" required disabled=${hasFile} /></label>
    <label class="field">Or a file<input type="file" name="file" onChange=${choose} /></label>
    <p class="muted">If the secret exists, this stores a new version, and starts a rolling restart of the native services that use it.</p>
  `;
}

function AddSecret() {
  const prefix = session.value?.prefix;
  const pattern = prefix && `/?${prefix.slice(1).replaceAll(".", "\\.")}(/.+)?`;
  return html`
    <${Action} label="Add secret" kind="primary" needs=${SET} confirm="Add a secret"
      run=${(/** @type {FormData} */ form) => store(String(form.get("name")), form)}>
      <label class="field">
        Name
        <input name="name" required autocomplete="off" placeholder="${prefix ?? "/shop"}/db" pattern=${pattern} title=${prefix && `A path below ${prefix}`} />
      </label>
      <${ValueFields} />
    <//>
  `;
}

export function Secrets() {
  /** @type {Resource<Api<"SecretList">>} */
  const list = usePage("secrets");
  return html`
    <${Page} title="Secrets" summary="Values are encrypted, and the console never shows them." actions=${list.data && html`<${AddSecret} />`}>
      <${WithTls} resource=${list} what="Secrets" instead=${INSTEAD}>${(/** @type {Api<"SecretList">} */ { secrets, total }) => html`
        <${Card} actions=${html`<${SearchBox} label="Search secrets" />`} flush>
          <${Table} label="Secrets" columns=${COLUMNS} rows=${secrets} empty=${html`<${Empty} title="No secrets" />`} />
          <${Pager} total=${total} />
        <//>
      `}<//>
    <//>
  `;
}

/** @param {{name: string}} props */
export function Secret({ name }) {
  const full = name.replace(/^\/?/, "/");
  // A secret sorts before those below it.
  /** @type {Resource<Api<"SecretList">>} */
  const list = useResource("secrets", { prefix: full, limit: 1 });
  const secret = list.data?.secrets.find((it) => it.name === full);
  /** @type {Resource<Api<"SecretUsers">>} */
  const users = usePage(secret ? path`secrets/${name}/users` : null);
  const isUnused = users.data?.total === 0 && users.data.hidden === 0;
  return html`
    <${Page} title=${full} parent=${PARENT} actions=${secret && html`<${Actions} name=${full} isUnused=${isUnused} />`}>
      <${WithTls} resource=${list} what="Secrets" instead=${INSTEAD}>${() => (secret ? html`
        <${Card}>
          <${Facts} items=${[
            ["Version", number(secret.version)],
            ["Oldest stored version", number(secret.oldest_version)],
            ["Updated", html`<${Time} at=${secret.updated} />`],
          ]} />
        <//>
        <${Card} title="Used by" flush><${Loaded} resource=${users}>${Users}<//><//>
      ` : html`<${Card}><${Empty} title="No secret has this name" /><//>`)}<//>
    <//>
  `;
}

/** @param {Api<"SecretUsers">} list */
function Users({ users, total, hidden }) {
  return html`
    <${Table} label="Used by" columns=${USERS} rows=${users} empty=${hidden === 0 && html`<${Empty} title="Nothing uses this secret" />`} />
    <${Pager} total=${total} />
    ${hidden > 0 && html`<p class="pager muted">Your token's prefix hides ${plural(hidden, "user")}.</p>`}
  `;
}

/** @param {{name: string, isUnused: boolean}} props */
function Actions({ name, isUnused }) {
  const change = (/** @type {FormData} */ form) => ({ route: path`secrets/${name}/delete`, query: { force: form.has("force") || null } });
  /** @type {(form: FormData, send: () => Promise<unknown>) => Promise<void>} */
  const remove = (_, send) => send().then(() => navigate(PARENT.href));
  return html`
    <${Action} label="Set value" needs=${SET} confirm="Set the value of ${name}" run=${(/** @type {FormData} */ form) => store(name, form)}>
      <${ValueFields} />
    <//>
    <${Action} label="Remove" kind="danger" needs="POST secrets/{secret}/delete" confirm="Remove ${name}?" done="Removed ${name}"
      change=${change} run=${remove}>
      <p>This deletes all versions. Running tasks keep their value.</p>
      ${!isUnused && html`<label class="check"><input type="checkbox" name="force" /> Remove it even if it is in use</label>`}
    <//>
  `;
}
