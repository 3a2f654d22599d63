// What the pages with credentials share: the need for TLS, masked input, and a value that is shown once.
import { html } from "../../lib/html.js";
import { report } from "../../ui/actions.js";
import { Card, Loaded, Notice } from "../../ui/layout.js";
import { useEffect, useRef } from "../../vendor/preact.js";

export const DAY = 86_400;

/**
 * As `Loaded`, for a list that a master without TLS refuses with 409. `instead` says what works without TLS.
 * @template T
 * @param {{resource: Resource<T>, what: string, instead?: Children, children: (data: T) => Children}} props
 */
export function WithTls({ resource, what, instead, children }) {
  if (resource.error?.status !== 409) return html`<${Loaded} resource=${resource}>${children}<//>`;
  return html`
    <${Notice} title="${what} need a cluster with TLS">
      <p>Create one with <code>shoal cluster init</code>. To migrate this cluster, follow <code>docs/how-to/migrate-to-tls.md</code>.</p>
      ${instead && html`<p>${instead}</p>`}
    <//>
  `;
}

/**
 * Unlike a password input, it keeps line ends, and the browser does not offer to save it.
 * @param {{name: string, required?: boolean, disabled?: boolean}} props
 */
export function Masked(props) {
  return html`<textarea class="masked" rows="2" autocomplete="off" autocapitalize="off" spellcheck=${false} ...${props} />`;
}

/** @param {{title: string, text: string, onDone: () => void, children?: Children}} props */
export function ShownOnce({ title, text, onDone, children }) {
  const [block, button] = [useRef(/** @type {HTMLElement | null} */ (null)), useRef(/** @type {HTMLElement | null} */ (null))];
  useEffect(() => button.current?.focus(), [text]);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      report("Copied");
    } catch {
      if (block.current) getSelection()?.selectAllChildren(block.current);
      report("Selected: copy it with the keyboard");
    }
  };
  const actions = html`<button class="primary small" ref=${button} onClick=${copy}>Copy</button><button class="small" onClick=${onDone}>Done</button>`;
  return html`
    <${Card} title=${title} actions=${actions}>
      <div class="stack">
        <pre class="prewrap" ref=${block}>${text}</pre>
        <p class="muted">Copy it now. It cannot be shown again after you leave this page.</p>
        ${children}
      </div>
    <//>
  `;
}
