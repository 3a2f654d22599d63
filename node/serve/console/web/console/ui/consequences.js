// The consequences of a change, from its dry run.
import { ApiError, post } from "../lib/api.js";
import { sentence } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useEffect, useRef, useState } from "../vendor/preact.js";
import { ErrorNotice, Message, Notice } from "./layout.js";

const TYPING_MS = 250;
/** A lock ends by itself, so its refusal is checked again. */
const LOCKED_MS = 2000;

/** @param {{findings: Api<"Finding">[]}} props */
export function Findings({ findings }) {
  return findings.map(({ severity, message, remedy }) => {
    const text = html`
      <p><${Message} text=${sentence(message)} /></p>
      ${remedy && html`<p class="muted"><${Message} text=${sentence(remedy)} /></p>`}
    `;
    return severity === "note" ? html`<div class="note">${text}</div>` : html`<${Notice} tone="warning">${text}<//>`;
  });
}

/**
 * The newest dry run, and the change that it is for.
 * @param {Change | null} change
 */
function useDryRun(change) {
  const [result, setResult] = useState(/** @type {Resource<Api<"DryRun">> & {key?: string}} */ ({}));
  const key = JSON.stringify(change);
  useEffect(() => {
    if (!change) return;
    let isCurrent = true;
    const load = async () => {
      /** @type {Resource<Api<"DryRun">>} */
      const loaded = await post(`dry-run/${change.route}`, change.body, change.query).then(
        (data) => ({ data: /** @type {Api<"DryRun">} */ (data) }),
        (thrown) => ({ error: ApiError.of(thrown) }),
      );
      if (!isCurrent) return;
      setResult({ key, ...loaded });
      if (loaded.error?.body.code === "locked") timer = window.setTimeout(load, LOCKED_MS);
    };
    let timer = window.setTimeout(load, result.key ? TYPING_MS : 0);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [key]);
  return { ...result, isCurrent: result.key === key };
}

/**
 * Shows what a change would cause, or why it would be refused. It never prevents the change.
 * @param {{change: Change | null, failure?: ApiError}} props `change` is null while the form is incomplete.
 *   `failure` is the error of the real request, which takes the place of the dry run's.
 */
export function Consequences({ change, failure }) {
  const { data, error, isCurrent } = useDryRun(change);
  const isUnanswered = error && (error.status === 0 || error.status >= 500 || error.isUnknownRoute);
  const refusal = failure ?? (isUnanswered ? undefined : error);
  // A checkbox stays once it has appeared, because checking it ends the refusal.
  const offersWriter = useRef(false);
  offersWriter.current ||= refusal?.body.code === "second_writer";
  const consents = useRef(/** @type {Set<string>} */ (new Set()));
  refusal?.body.accept?.forEach((consent) => consents.current.add(consent));
  const summary = () => {
    if (!isCurrent) return "Checking the consequences…";
    if (error?.isUnknownRoute) return "This cluster's release cannot check the consequences.";
    if (isUnanswered) return `Cannot check the consequences: ${error.message}`;
    return data?.findings.length === 0 && "No consequences found.";
  };
  return html`
    ${change && html`
      <section class="consequences" aria-label="Consequences" aria-live="polite" aria-busy=${!isCurrent}>
        <${Findings} findings=${data?.findings ?? []} />
        ${refusal && html`<${ErrorNotice} error=${refusal} />`}
        ${summary() && html`<p class="muted">${summary()}</p>`}
      </section>
    `}
    ${offersWriter.current && html`<label class="check"><input type="checkbox" name="allow_second_writer" /> Allow a second writer</label>`}
    ${[...consents.current].map((consent) => html`
      <label key=${consent} class="check"><input type="checkbox" name="accept" value=${consent} /> Accept <code>${consent}</code></label>
    `)}
  `;
}
