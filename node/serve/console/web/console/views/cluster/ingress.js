// The settings of the ingress, and the certificate of each host name.
import { post } from "../../lib/api.js";
import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { can } from "../../lib/session.js";
import { Action } from "../../ui/actions.js";
import { Card, Empty, Loaded, Message, Notice, Page } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { Badge, Facts, Time } from "../../ui/values.js";

/** @typedef {Api<"IngressCertificate">} Certificate */

const RENEW = "POST ingress/renew";

/** @type {Column<Certificate>[]} */
const COLUMNS = [
  { title: "Host name", class: "wide", cell: ({ hostname, error }) => html`
    <strong>${hostname}</strong>${error && html`<div class="muted"><${Message} text=${error} /></div>`}
  ` },
  { title: "Service", cell: ({ service }) => service },
  { title: "Source", cell: ({ wildcard, issuer, source }) => wildcard ?? issuer ?? source },
  { title: "State", cell: ({ state }) => html`<${Badge} state=${state} />` },
  { title: "Expires", cell: ({ expires }) => html`<${Time} at=${expires} />` },
];

/** @param {Certificate} row */
const actionsOf = ({ hostname, source }) => source !== "secret" && html`
  <${Action} small label="Renew" needs=${RENEW} confirm="Renew the certificate of ${hostname}" done="The renewal is requested"
    run=${() => post("ingress/renew", { hostnames: [hostname] })} />
`;

/** @typedef {{name: string, detail: string, prefixes: string[]}} Grant */

/** @type {Column<Grant>[]} */
const GRANT_COLUMNS = [
  { title: "Name", cell: ({ name }) => html`<strong>${name}</strong>` },
  { title: "Certificates", class: "wide", cell: ({ detail }) => detail },
  { title: "Granted to", cell: ({ prefixes }) => prefixes.join(", ") },
];

/** @param {Api<"Ingress">} ingress */
function grants({ issuers, wildcards }) {
  const rows = [
    ...Object.entries(issuers ?? {}).map(([name, { acme, dns_zone: zone, prefixes }]) =>
      ({ name, prefixes, detail: `${zone ? `DNS-01 in ${zone}` : "HTTP-01"} at ${acme}` })),
    ...Object.entries(wildcards ?? {}).map(([name, { issuer, site, prefixes }]) =>
      ({ name, prefixes, detail: (issuer ? `Shared, from ${issuer}` : "Not shared") + (site ? `, in site ${site}` : "") })),
  ];
  return rows.length > 0 && html`
    <${Card} title="Issuers and wildcards" flush>
      <${Table} label="Issuers and wildcards" columns=${GRANT_COLUMNS} rows=${rows} rowKey=${(/** @type {Grant} */ row) => row.name} />
    <//>
  `;
}

/** @param {Api<"Ingress">} ingress */
function content(ingress) {
  if (!ingress.enabled) {
    return html`<${Card}><${Empty} title="The ingress is disabled"><p>An admin enables it with <code>shoal ingress enable</code>.</p><//><//>`;
  }
  const columns = can(RENEW) ? [...COLUMNS, { title: "Actions", cell: actionsOf }] : COLUMNS;
  return html`
    ${ingress.failures.slice(0, 5).map(({ agent, error }) => html`<${Notice} tone="bad" title=${agent}>${error}<//>`)}
    <${Card} title="Settings">
      <${Facts} items=${[
        ["HTTP port", ingress.http_port || "None"],
        ["HTTPS port", ingress.https_port || "None"],
        ["Agents", number(ingress.agents)],
        ["Selected by", ingress.on.join(", ") || null],
        ["Issuer", ingress.acme ?? (ingress.ca ? "Private CA" : "None: HTTPS needs a cluster with TLS")],
        ["Trusted proxies", ingress.trusted_proxies.join(", ") || null],
        ["PROXY protocol", ingress.proxy_protocol ? "Accepted" : null],
        ["A proxy that names no client", ingress.proxy_as_client ? "Counts as the client" : null],
        ["Default certificate", ingress.default_certificate],
        ["Traefik's labels", ingress.traefik_labels ? "Translated" : null],
        ["Private CA", ingress.ca && html`<a download="ingress-ca.crt" href="data:application/x-pem-file,${encodeURIComponent(ingress.ca)}">Download</a>`],
      ]} />
    <//>
    ${grants(ingress)}
    <${Card} title="Certificates" flush>
      <${Table} label="Certificates" columns=${columns} rows=${ingress.certificates} rowKey=${(/** @type {Certificate} */ row) => row.hostname + row.service}
        empty=${html`<${Empty} title="No certificates"><p>A port with <code>hostnames</code> and <code>tls = true</code> gets one.</p><//>`} />
    <//>
  `;
}

export function Ingress() {
  /** @type {Resource<Api<"Ingress">>} */
  const ingress = useResource("ingress");
  return html`
    <${Page} title="Ingress" summary="The ingress routes HTTP and HTTPS to services by host name and path.">
      <${Loaded} resource=${ingress}>${content}<//>
    <//>
  `;
}
