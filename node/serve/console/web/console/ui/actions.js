// Buttons that change the cluster, their confirmation dialogs, and the reports of their results.
import { ApiError, post } from "../lib/api.js";
import { html } from "../lib/html.js";
import { refresh } from "../lib/live.js";
import { can } from "../lib/session.js";
import { Store, useStore } from "../lib/store.js";
import { useId, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { Consequences, Findings } from "./consequences.js";
import { Icon } from "./icon.js";
import { ErrorNotice, Notice } from "./layout.js";

const TOAST_MS = 5000;

const toast = new Store(/** @type {{result: string | ApiError, findings: Api<"Finding">[]} | null} */ (null));

/**
 * A success disappears after a few seconds. An error, or a success with findings, stays.
 * @param {string | ApiError} result
 * @param {Api<"Finding">[]} [findings]
 */
export function report(result, findings = []) {
  const shown = { result, findings };
  toast.set(shown);
  if (typeof result === "string" && findings.length === 0) setTimeout(() => toast.value === shown && toast.set(null), TOAST_MS);
}

export function Toast() {
  const { result, findings = [] } = useStore(toast) ?? {};
  return html`
    <div class="toast" role="status">
      ${typeof result === "string" && html`<${Notice} tone="good" title=${result}><${Findings} findings=${findings} /><//>`}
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
 *
 * `change` turns those values into a request, whose consequences the dialog shows. `run` then also receives a function
 * that sends this request, and by default only calls it.
 * @template Result
 * @param {{label: string, needs: string, change?: (form: FormData) => Change,
 *   run?: (form: FormData, send: () => Promise<Result>) => Promise<unknown>, done?: string, confirm?: string,
 *   kind?: "primary" | "danger", small?: boolean, children?: Children}} props
 */
export function Action({ label, needs, change, run = (_, send) => send(), done, confirm, kind, small, children }) {
  const [state, setState] = useState(/** @type {{isOpen?: boolean, isBusy?: boolean, error?: ApiError}} */ ({}));
  if (!can(needs)) return null;
  const requestOf = (/** @type {FormData} */ form) => {
    const own = /** @type {Change} */ (change?.(form));
    const accept = /** @type {string[]} */ (form.getAll("accept"));
    return { ...own, query: { ...own.query, accept, allow_second_writer: form.has("allow_second_writer") || null } };
  };
  const perform = async (/** @type {FormData} */ form) => {
    setState({ isOpen: state.isOpen, isBusy: true });
    try {
      await run(form, () => {
        const { route, body, query } = requestOf(form);
        return post(route, body, query);
      });
      setState({});
      if (done) report(done);
    } catch (thrown) {
      setState({ isOpen: state.isOpen, error: ApiError.of(thrown) });
      if (!confirm) report(ApiError.of(thrown));
    }
    refresh();
  };
  const onClick = () => (confirm ? setState({ isOpen: true }) : perform(new FormData()));
  const buttons = html`
    <button type="button" onClick=${() => setState({})}>Cancel</button>
    <button class=${kind === "danger" ? "danger solid" : "primary"} disabled=${state.isBusy}>${label}</button>
  `;
  return html`
    <button class="${kind ?? ""} ${small ? "small" : ""}" disabled=${state.isBusy && !confirm} onClick=${onClick}>${label}</button>
    ${state.isOpen && html`
      <${Dialog} title=${confirm} onClose=${() => setState({})}>
        <${Form} requestOf=${change && requestOf} error=${state.error} buttons=${buttons} onSubmit=${perform}>${children}<//>
      <//>
    `}
  `;
}

/**
 * @param {{requestOf?: (form: FormData) => Change, error?: ApiError, buttons: Children, onSubmit: (form: FormData) => void,
 *   children?: Children}} props
 */
function Form({ requestOf, error, buttons, onSubmit, children }) {
  const element = useRef(/** @type {HTMLFormElement | null} */ (null));
  const [{ values, isEdited }, setForm] = useState(/** @type {{values?: FormData, isEdited?: boolean}} */ ({}));
  const read = (/** @type {boolean} */ edited) => {
    const form = element.current;
    if (form && requestOf) setForm({ values: form.querySelector("[type=number]:invalid") ? undefined : new FormData(form), isEdited: edited });
  };
  useLayoutEffect(() => read(false), []);
  const submit = (/** @type {SubmitEvent & {currentTarget: HTMLFormElement}} */ event) => {
    event.preventDefault();
    read(false);
    onSubmit(new FormData(event.currentTarget));
  };
  // An input can enable another one, so the values are read after the next render.
  return html`
    <form ref=${element} class="stack" onSubmit=${submit} onInput=${() => setTimeout(read, 0, true)}>
      ${children}
      ${requestOf
        ? html`<${Consequences} change=${values ? requestOf(values) : null} failure=${isEdited ? undefined : error} />`
        : error && html`<${ErrorNotice} error=${error} />`}
      <div class="row end">${buttons}</div>
    </form>
  `;
}
