// The page that edits definitions in TOML, shows their plan as the user types, and applies it.
import { ApiError, get, path, post } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { href, link, navigate, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Action, report } from "../../ui/actions.js";
import { Card, Empty, ErrorNotice, Loaded, Message, Notice, Page } from "../../ui/layout.js";
import { useEffect, useId, useRef, useState } from "../../vendor/preact.js";
import { Editor, reveal } from "./editor.js";
import { exampleOf } from "./examples.js";
import { Errors, Plan } from "./plan.js";

const TYPING_MS = 350;
/** The cluster changes while the page is open, so the plan is requested again. */
const REPLAN_MS = 5000;

/** @typedef {{step: number, flag: "force" | "allow_second_writer" | "accept", accept: string[]}} Override It applies to one request of a plan. */

const FORCE = /** @type {const} */ ({ flag: "force", label: "Apply with force", text: "If that is a deployment in progress, it is cancelled." });
/** @type {Record<string, {flag: Override["flag"], label: string, text: string} | undefined>} By the code of the refusal. */
const OVERRIDES = {
  locked: FORCE,
  needs_force: FORCE,
  second_writer: { flag: "allow_second_writer", label: "Allow a second writer", text: "The program must support several writers." },
  needs_consent: { flag: "accept", label: "Apply anyway", text: "It accepts only what the refusal names." },
};

export function Deploy() {
  const { name, kind } = useQuery();
  const section = kind === "job" ? "Jobs" : kind === "lane" ? "Lanes" : "Services";
  const denied = html`<${Card}><${Empty} title="You may not deploy">Sign in with a token that has the role deployer or admin.<//><//>`;
  return html`
    <${Page} title=${name ? `Edit ${name}` : "Deploy"} parent=${{ title: section, href: href(section.toLowerCase()) }}
      summary=${html`Define services, jobs and lanes in the TOML format of <code>shoal apply</code>, or paste a Compose file. Nothing changes until you apply the plan.`}>
      ${can("POST plan-toml") ? html`<${Source} key="${kind} ${name}" name=${name} kind=${kind} />` : denied}
    <//>
  `;
}

/** @param {{name?: string, kind?: string}} props Loads the text once, so that a change in the cluster never replaces it. */
function Source({ name, kind }) {
  const example = { data: { toml: exampleOf(kind), warnings: [], multi_site: null } };
  const [source, setSource] = useState(/** @type {Resource<Api<"SpecText">>} */ (name ? {} : example));
  useEffect(() => {
    if (!name) return;
    get(path`specs/${name}/toml`, { kind }).then(
      (data) => setSource({ data: /** @type {Api<"SpecText">} */ (data) }),
      (thrown) => setSource({ error: ApiError.of(thrown) }),
    );
  }, []);
  const draftKey = `shoal.draft.${kind ?? ""}.${name ?? ""}`;
  const hasDraft = sessionStorage.getItem(draftKey) !== null;
  if (!source.data && !(source.error && hasDraft)) return html`<${Loaded} resource=${source} />`;
  const parent = source.data?.multi_site;
  return html`
    ${source.error && html`<${ErrorNotice} error=${source.error} />`}
    ${parent && html`<${Notice}>This is the definition of ${parent} for all its sites.<//>`}
    ${source.data?.warnings.map((warning) => html`<${Notice} tone="warning"><${Message} text=${warning} /><//>`)}
    <${Workspace} original=${source.data?.toml ?? ""} draftKey=${draftKey} />
  `;
}

/**
 * The newest plan, and the text that it is for.
 * @param {string} text
 */
function usePlan(text) {
  const [result, setResult] = useState(/** @type {Resource<Api<"TomlPlan">> & {text?: string}} */ ({}));
  useEffect(() => {
    let [timer, isCurrent] = [0, true];
    const load = async () => {
      const loaded = document.hidden && result.text ? null : await post("plan-toml", { toml: text }).then(
        (data) => ({ data: /** @type {Api<"TomlPlan">} */ (data) }),
        (thrown) => ({ error: ApiError.of(thrown) }),
      );
      if (!isCurrent) return;
      if (loaded) setResult({ text, ...loaded });
      timer = window.setTimeout(load, REPLAN_MS);
    };
    timer = window.setTimeout(load, result.text === undefined ? 0 : TYPING_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [text]);
  return result;
}

/**
 * Sends the requests of a plan, and returns the URL that shows the result.
 * @param {Api<"TomlPlan">} plan
 * @param {(step: number) => Override[]} begin Is called before each request, and returns its overrides.
 */
async function apply({ project, requests, multi_site: multiSite, changes }, begin) {
  /** @type {(step: number, route: string, body: (force: boolean) => object) => Promise<unknown>} */
  const send = (step, route, body) => {
    const overrides = begin(step);
    const has = (/** @type {Override["flag"]} */ flag) => overrides.some((one) => one.flag === flag);
    const accept = overrides.flatMap((one) => one.accept);
    return post(route, body(has("force")), { accept, allow_second_writer: has("allow_second_writer") || null });
  };
  if (project) {
    await send(0, path`projects/${project}/apply`, (force) => ({ apply: { ...requests[0], force }, sites: multiSite }));
  } else {
    for (const [step, request] of requests.entries()) await send(step, "apply", (force) => ({ ...request, force }));
    for (const [at, wanted] of multiSite.entries()) await send(requests.length + at, "apply-sites", (force) => ({ wanted, force }));
  }
  const changed = changes.filter(({ outcome }) => outcome !== "unchanged");
  const { kind, name, sites } = changed.find((one) => one.kind === "service") ?? changed[0];
  const subject = changed.length === 1 ? name : plural(changed.length, "definition");
  report(kind === "service" || sites ? `Deployment of ${subject} started` : `Saved ${subject}`);
  if (changed.length > 1 || kind === "lane") return href(`${kind}s`);
  if (sites) return href(path`site-rollouts/${name.replace(/^\//, "")}`, { kind: kind === "job" ? kind : null });
  return kind === "job" ? link.job(name) : link.service(name);
}

/** @param {{original: string, draftKey: string}} props The draft lasts as long as the tab, until it is applied. */
function Workspace({ original, draftKey }) {
  const [text, setText] = useState(sessionStorage.getItem(draftKey) ?? original);
  const [attempt, setAttempt] = useState(/** @type {{isBusy?: boolean, error?: ApiError, step?: number, overrides?: Override[]}} */ ({}));
  const [area, statusId] = [useRef(/** @type {HTMLTextAreaElement | null} */ (null)), useId()];
  const plan = usePlan(text);
  const edit = (/** @type {string} */ next) => {
    setText(next);
    setAttempt({ isBusy: attempt.isBusy });
    if (next === original) sessionStorage.removeItem(draftKey);
    else sessionStorage.setItem(draftKey, next);
  };
  // Only a refusal that the user has seen is overridden.
  const submit = async (/** @type {Override[]} */ overrides) => {
    let current = 0;
    setAttempt({ isBusy: true });
    try {
      const url = await apply(/** @type {Api<"TomlPlan">} */ (plan.data), (step) => {
        current = step;
        return overrides.filter((one) => one.step === step);
      });
      if (sessionStorage.getItem(draftKey) === text) sessionStorage.removeItem(draftKey);
      navigate(url);
    } catch (thrown) {
      setAttempt({ error: ApiError.of(thrown), step: current, overrides });
    }
  };
  const override = (/** @type {Override["flag"]} */ flag) => {
    return submit([...(attempt.overrides ?? []), { step: attempt.step ?? 0, flag, accept: attempt.error?.body.accept ?? [] }]);
  };
  const errors = plan.data?.errors ?? [];
  const count = plan.data?.changes.filter(({ outcome }) => outcome !== "unchanged").length ?? 0;
  const isCurrent = plan.text === text;
  const verdict = errors.length > 0 ? plural(errors.length, "error") : count > 0 ? plural(count, "change") : plan.data && "No changes";
  const controls = html`
    <span id=${statusId} class="muted" role="status">${isCurrent ? verdict : "Checking…"}</span>
    <button class="primary" disabled=${!isCurrent || count === 0 || attempt.isBusy} onClick=${() => submit([])}>Apply</button>
  `;
  const discard = text !== original && html`
    <${Action} label="Discard draft" small needs="POST plan-toml" confirm="Discard the draft?" kind="danger" run=${async () => edit(original)}>
      <p>Your edits are lost.</p>
    <//>
  `;
  return html`
    <div class="halves deploy">
      <${Card} title="Definition" actions=${discard} flush>
        <${Editor} text=${text} onInput=${edit} errors=${errors} describedBy=${statusId} area=${area} />
      <//>
      <${Card} title="Plan" actions=${controls}>
        <div class="stack">
          ${attempt.error && html`<${Refusal} error=${attempt.error} onOverride=${override} canOverride=${isCurrent && count > 0} />`}
          <${Errors} errors=${errors} onSelect=${(/** @type {Api<"SpecError">} */ error) => area.current && reveal(area.current, error)} />
          <${Loaded} resource=${plan}>${(/** @type {Api<"TomlPlan">} */ data) => errors.length === 0 && html`<${Plan} plan=${data} />`}<//>
        </div>
      <//>
    </div>
  `;
}

/** @param {{error: ApiError, canOverride: boolean, onOverride: (flag: Override["flag"]) => Promise<void>}} props */
function Refusal({ error, canOverride, onOverride }) {
  const override = OVERRIDES[error.body.code ?? ""];
  return html`
    <${ErrorNotice} error=${error} />
    ${canOverride && override && html`
      <div class="row end">
        <${Action} label=${override.label} kind="danger" needs="POST apply" confirm="${override.label}?" run=${() => onOverride(override.flag)}>
          <p>This overrides the following refusal. ${override.text}</p>
          <p class="muted prewrap">${error.message}</p>
        <//>
      </div>
    `}
  `;
}
