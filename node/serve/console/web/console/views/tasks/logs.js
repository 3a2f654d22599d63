// The live log of a task, with a search.
import { ApiError } from "../../lib/api.js";
import { bytes, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { setQuery, useQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { Icon } from "../../ui/icon.js";
import { Card, Empty, ErrorNotice } from "../../ui/layout.js";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "../../vendor/preact.js";
import { Download } from "./download.js";
import { LogBlock, MATCHES, search } from "./log-text.js";
import { LogWindow } from "./log-window.js";

const POLL_MS = 1000;
/** A view that is scrolled this close to its end follows the log. */
const END_PIXELS = 8;

/** @typedef {{currentTarget: HTMLInputElement}} InputEvent */

/** @param {{task: string, framework?: string}} props The URL's parameter `log` selects stderr. */
export function LogViewer({ task, framework }) {
  const file = useQuery().log === "stderr" ? "stderr" : "stdout";
  if (!can("GET tasks/{task}/logs")) return html`<${Card}><${Empty} title="You may not read logs" /><//>`;
  return html`<${Log} task=${task} framework=${framework} file=${file} />`;
}

/**
 * Polls a log until it has ended.
 * @param {LogWindow} log
 * @param {boolean} follows
 */
function usePolling(log, follows) {
  const [{ error }, setResult] = useState(/** @type {{error?: ApiError}} */ ({}));
  const apply = (/** @type {Promise<void>} */ change) =>
    change.then(() => setResult({}), (thrown) => setResult({ error: ApiError.of(thrown) }));
  useEffect(() => {
    let [timer, isStopped] = [0, false];
    const poll = async () => {
      if (!document.hidden || !log.isLoaded) await apply(log.poll(follows));
      const isComplete = log.isLoaded && log.hasEnded && log.later === 0;
      if (!isStopped && !isComplete) timer = window.setTimeout(poll, POLL_MS);
    };
    poll();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, [log, follows]);
  return { error, apply };
}

/**
 * The matches of a term, and the selected one.
 * @param {import("./log-window.js").Block[]} blocks
 */
function useSearch(blocks) {
  const [{ term, selected }, setState] = useState(/** @type {{term: string, selected?: [number, number]}} */ ({ term: "" }));
  const matches = useMemo(() => search(blocks, term), [blocks, term]);
  const all = matches.flatMap((found, at) => found.map(([start]) => /** @type {[number, number]} */ ([blocks[at].offset, start])));
  const position = all.findIndex(([offset, start]) => offset === selected?.[0] && start === selected[1]);
  // The first step in either direction selects the newest match.
  const step = (/** @type {number} */ by) => setState({ term, selected: all.at(position < 0 ? -1 : (position + by) % all.length) });
  return { term, matches, selected, position, count: all.length, step, setTerm: (/** @type {string} */ text) => setState({ term: text }) };
}

/** @param {{task: string, framework?: string, file: string}} props */
function Log({ task, framework, file }) {
  const log = useMemo(() => new LogWindow({ task, framework, file }), [task, framework, file]);
  const [[follows, setFollows], [wraps, setWraps]] = [useState(true), useState(true)];
  const [{ error, apply }, found] = [usePolling(log, follows), useSearch(log.blocks)];
  const [view, scrolledTo] = [useRef(/** @type {HTMLElement | null} */ (null)), useRef(0)];
  const scroll = (/** @type {(view: HTMLElement) => number} */ top) => {
    view.current?.scrollTo({ top: top(view.current) });
    scrolledTo.current = view.current?.scrollTop ?? 0;
  };
  useLayoutEffect(() => setFollows(true), [log]);
  useLayoutEffect(() => void (follows && scroll(({ scrollHeight }) => scrollHeight)), [log.blocks, follows, wraps]);
  useLayoutEffect(() => {
    const mark = view.current?.querySelector("mark[aria-current]");
    if (!(mark instanceof HTMLElement)) return;
    setFollows(false);
    mark.scrollIntoView({ block: "nearest", inline: "nearest" });
    scroll(({ clientHeight }) => mark.offsetTop - clientHeight / 2);
  }, [found.selected]);
  const onScroll = (/** @type {{currentTarget: HTMLElement}} */ { currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
    if (scrollTop === scrolledTo.current) return;
    const isAtEnd = scrollHeight - scrollTop - clientHeight < END_PIXELS;
    if (!isAtEnd || log.later === 0) setFollows(isAtEnd);
    scrolledTo.current = scrollTop;
  };
  const loadEarlier = async () => {
    const anchor = view.current?.querySelector("pre > div:nth-child(2), pre > div:only-child");
    const before = anchor?.getBoundingClientRect().top ?? 0;
    setFollows(false);
    await apply(log.loadEarlier());
    const keep = () => anchor?.isConnected && scroll(({ scrollTop }) => scrollTop + anchor.getBoundingClientRect().top - before);
    requestAnimationFrame(keep);
  };
  const controls = html`
    <${FileSwitch} file=${file} />
    <${Search} ...${found} />
    <${Check} label="Follow" checked=${follows} set=${setFollows} />
    <${Check} label="Wrap" checked=${wraps} set=${setWraps} />
    <${Download} name="${task}.${file}.log" load=${() => log.whole()} />
  `;
  return html`
    <${Card} actions=${controls} flush>
      ${error && html`<${ErrorNotice} error=${error} />`}
      <div class="log ${wraps ? "wraps" : ""}" role="log" aria-live="off" aria-label=${file} tabindex="0" ref=${view} onScroll=${onScroll}>
        ${log.earlier > 0 && html`<button class="small" onClick=${loadEarlier}>Load earlier output</button>`}
        <pre>${log.blocks.map((block, at) => html`
          <${LogBlock} key=${block.offset} block=${block} matches=${found.matches[at]}
            current=${found.selected?.[0] === block.offset ? found.selected[1] : undefined} />
        `)}</pre>
        ${!log.isLoaded && !error && html`<div class="loading" role="status">Loading…</div>`}
        ${log.isLoaded && log.blocks.length === 0 && html`<${Empty} title="No output in ${file}${log.hasEnded ? "" : " yet"}" />`}
      </div>
      ${log.isLoaded && html`<p class="log-status muted">${statusOf(log)}</p>`}
    <//>
  `;
}

/** @param {LogWindow} log */
function statusOf({ hasEnded, size, earlier, later }) {
  const hidden = [earlier > 0 && `${bytes(earlier)} of earlier`, later > 0 && `${bytes(later)} of later`].filter(Boolean);
  const rest = hidden.length > 0 ? ` · ${hidden.join(" and ")} output not loaded or searched` : "";
  return `${hasEnded ? "The task has ended" : "Live"} · ${bytes(size)}${rest}`;
}

/** @param {{file: string}} props */
function FileSwitch({ file }) {
  const { page } = useQuery();
  return html`
    <div class="log-files" role="group" aria-label="Log">
      ${["stdout", "stderr"].map((name) => html`
        <button aria-pressed=${name === file} onClick=${() => setQuery({ page, log: name === "stdout" ? null : name })}>${name}</button>
      `)}
    </div>
  `;
}

/** @param {ReturnType<typeof useSearch>} props */
function Search({ term, setTerm, step, position, count }) {
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => void (event.key === "Enter" && step(event.shiftKey ? 1 : -1));
  const total = `${number(count)}${count === MATCHES ? "+" : ""}`;
  const status = position < 0 ? `${total} ${count === 1 ? "match" : "matches"}` : `${number(position + 1)} of ${total}`;
  return html`
    <div class="log-search">
      <label class="search-box">
        <${Icon} name="search" />
        <input type="search" aria-label="Search the log" placeholder="Search the log" value=${term}
          onInput=${(/** @type {InputEvent} */ event) => setTerm(event.currentTarget.value)} onKeyDown=${onKeyDown} />
      </label>
      ${term && html`
        <span class="muted">${status}</span>
        <button class="plain small up" aria-label="Previous match" disabled=${count === 0} onClick=${() => step(-1)}><${Icon} name="next" /></button>
        <button class="plain small down" aria-label="Next match" disabled=${count === 0} onClick=${() => step(1)}><${Icon} name="next" /></button>
      `}
    </div>
  `;
}

/** @param {{label: string, checked: boolean, set: (checked: boolean) => void}} props */
function Check({ label, checked, set }) {
  const onChange = (/** @type {InputEvent} */ event) => set(event.currentTarget.checked);
  return html`<label class="check"><input type="checkbox" checked=${checked} onChange=${onChange} />${label}</label>`;
}
