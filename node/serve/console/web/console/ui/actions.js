// Buttons that change the cluster, their confirmation dialogs, and the reports of their results.
import { ApiError } from "../lib/api.js";
import { html } from "../lib/html.js";
import { refresh } from "../lib/live.js";
import { can } from "../lib/session.js";
import { Store, useStore } from "../lib/store.js";
import { useId, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { Icon } from "./icon.js";
import { ErrorNotice, Notice } from "./layout.js";

const TOAST_MS = 5000;

const toast = new Store(/** @type {{result: string | ApiError} | null} */ (null));

/** @param {string | ApiError} result A success disappears after a few seconds. An error stays. */
export function report(result) {
  const shown = { result };
  toast.set(shown);
  if (typeof result === "string") setTimeout(() => toast.value === shown && toast.set(null), TOAST_MS);
}

export function Toast() {
  const result = useStore(toast)?.result;
  return html`
    <div class="toast" role="status">
      ${typeof result === "string" && html`<${Notice} tone="good" title=${result} />`}
      ${result instanceof ApiError && html`<${ErrorNotice} error=${result} />`}
      ${result && html`<button class="plain" aria-label="Dismiss" onClick=${() => toast.set(null)}><${Icon} name="close" /></button>`}
    </div>
  `;
}

/** @param {{title: string, onClose: () => void, class?: string, children?: Children}} props A modal dialog. */
export function Dialog({ title, onClose, class: className, children }) {
  const [element, id] = [useRef(/** @type {HTMLDialogElement | null} */ (null)), useId()];
  useLayoutEffect(() => {
    const [dialog, opener] = [element.current, document.activeElement];
    dialog?.showModal();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return html`
    <dialog ref=${element} class=${className} aria-labelledby=${id} closedby="any" onClose=${onClose}>
      <h2 id=${id}>${title}</h2>
      ${children}
    </dialog>
  `;
}

/**
 * A button that is shown only if the caller may use the operation `needs`. With `confirm`, a dialog with that title
 * and with the children opens first, and `run` receives the values of its named inputs. `done` reports the success.
 * @param {{label: string, needs: string, run: (form: FormData) => Promise<unknown>, done?: string, confirm?: string,
 *   kind?: "primary" | "danger", small?: boolean, children?: Children}} props
 */
export function Action({ label, needs, run, done, confirm, kind, small, children }) {
  const [state, setState] = useState(/** @type {{isOpen?: boolean, isBusy?: boolean, error?: ApiError}} */ ({}));
  if (!can(needs)) return null;
  const perform = async (/** @type {FormData} */ form) => {
    setState({ isOpen: state.isOpen, isBusy: true });
    try {
      await run(form);
      setState({});
      if (done) report(done);
    } catch (thrown) {
      setState({ isOpen: state.isOpen, error: ApiError.of(thrown) });
      if (!confirm) report(ApiError.of(thrown));
    }
    refresh();
  };
  const onSubmit = (/** @type {SubmitEvent & {currentTarget: HTMLFormElement}} */ event) => {
    event.preventDefault();
    perform(new FormData(event.currentTarget));
  };
  const onClick = () => (confirm ? setState({ isOpen: true }) : perform(new FormData()));
  return html`
    <button class="${kind ?? ""} ${small ? "small" : ""}" disabled=${state.isBusy && !confirm} onClick=${onClick}>${label}</button>
    ${state.isOpen && html`
      <${Dialog} title=${confirm} onClose=${() => setState({})}>
        <form class="stack" onSubmit=${onSubmit}>
          ${children}
          ${state.error && html`<${ErrorNotice} error=${state.error} />`}
          <div class="row end">
            <button type="button" onClick=${() => setState({})}>Cancel</button>
            <button class=${kind === "danger" ? "danger solid" : "primary"} disabled=${state.isBusy}>${label}</button>
          </div>
        </form>
      <//>
    `}
  `;
}
