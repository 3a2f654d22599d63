// The frame of a view: its header, cards, tabs, notices and loading state.
import { sentence } from "../lib/format.js";
import { html } from "../lib/html.js";
import { address, href, useQuery } from "../lib/router.js";
import { useEffect } from "../vendor/preact.js";
import { Icon } from "./icon.js";

/**
 * @param {{title: string, parent?: {title: string, href: string}, status?: Children, summary?: Children,
 *   actions?: Children, children?: Children}} props
 */
export function Page({ title, parent, status, summary, actions, children }) {
  useEffect(() => void (document.title = `${title} · Shoal`), [title]);
  return html`
    <header class="page-header">
      <div class="page-title">
        ${parent && html`<nav aria-label="Breadcrumb"><a href=${parent.href}>${parent.title}</a><${Icon} name="next" /></nav>`}
        <div class="row"><h1>${title}</h1>${status}</div>
        ${summary && html`<p class="muted">${summary}</p>`}
      </div>
      <div class="row">${actions}</div>
    </header>
    <div class="stack">${children}</div>
  `;
}

/** @param {{title?: string, actions?: Children, flush?: boolean, children?: Children}} props `flush` omits the padding. */
export function Card({ title, actions, flush, children }) {
  return html`
    <section class="card">
      ${(title || actions) && html`<header>${title && html`<h2>${title}</h2>`}<div class="row">${actions}</div></header>`}
      <div class=${flush ? "" : "card-body"}>${children}</div>
    </section>
  `;
}

/**
 * Shows the tab in the URL's parameter `tab`, or else the first. Falsy entries are skipped.
 * @param {{tabs: ({id: string, title: string, content: () => Children} | false)[]}} props
 */
export function Tabs({ tabs }) {
  const { tab, framework } = useQuery();
  const shown = tabs.filter((one) => one !== false);
  const current = shown.find(({ id }) => id === tab) ?? shown[0];
  const url = (/** @type {string} */ id) => href(address.value.route, { framework, tab: id === shown[0].id ? null : id });
  return html`
    <nav class="tabs" aria-label="Sections">
      ${shown.map(({ id, title }) => html`<a href=${url(id)} aria-current=${id === current.id ? "page" : null}>${title}</a>`)}
    </nav>
    <div class="stack" key=${current.id}>${current.content()}</div>
  `;
}

/** @param {{tone?: Tone, title?: Children, actions?: Children, children?: Children}} props */
export function Notice({ tone = "neutral", title, actions, children }) {
  return html`
    <div class="notice ${tone}">
      <${Icon} name=${tone} />
      <div class="grow">${title && html`<strong>${title}</strong>`}${children}</div>
      ${actions && html`<div class="row">${actions}</div>`}
    </div>
  `;
}

/** @param {{text: string}} props A message of the API, whose backticks mark code. */
export function Message({ text }) {
  return text.split("`").map((part, at) => (at % 2 === 1 ? html`<code>${part}</code>` : part));
}

/** @param {{error: import("../lib/api.js").ApiError}} props */
export function ErrorNotice({ error }) {
  // The hint of a missing consent names a flag, and the console has its own controls for that.
  const lines = [error.body.detail, !error.body.accept && error.body.hint].filter(Boolean);
  return html`
    <div role="alert">
      <${Notice} tone="bad" title=${html`<span class="prewrap"><${Message} text=${sentence(error.message)} /></span>`}>
        ${lines.map((line) => html`<p class="prewrap"><${Message} text=${line} /></p>`)}
      <//>
    </div>
  `;
}

/**
 * Calls its child with the data once that has loaded. The child must not use hooks.
 * @template T
 * @param {{resource: Resource<T>, children: (data: T) => Children}} props
 */
export function Loaded({ resource, children }) {
  if (resource.data !== undefined) return children(resource.data);
  if (resource.error) return html`<${ErrorNotice} error=${resource.error} />`;
  return html`<div class="loading" role="status">Loading…</div>`;
}

/** @param {{title: string, children?: Children}} props */
export function Empty({ title, children }) {
  return html`<div class="empty"><strong>${title}</strong>${children}</div>`;
}
