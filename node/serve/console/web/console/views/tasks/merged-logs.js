// The recent output of several services and jobs, ordered by time and filtered by a search.
import { ApiError, get, path, request } from "../../lib/api.js";
import { bytes, dateTime, number, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useQuery } from "../../lib/router.js";
import { Card, Empty, Notice } from "../../ui/layout.js";
import { SearchBox } from "../../ui/table.js";
import { useEffect, useLayoutEffect, useRef, useState } from "../../vendor/preact.js";
import { parseAnsi } from "./ansi.js";
import { LogBlock, search } from "./log-text.js";

const POLL_MS = 2000;
const TAIL_BYTES = 64 * 1024;
const STREAMS = 128;
const SHOWN_LINES = 2000;
const END_PIXELS = 8;
const NEWLINE = 10;
/** The ANSI colours of the labels. */
const COLORS = [36, 35, 32, 34, 33];

/** @typedef {{key: string, task: Api<"ResolvedTask">, file: string, label: string}} Stream */
/** @typedef {import("./log-window.js").Block & {key: string, time: number}} Line */
/** @typedef {{size: number, lines: Line[]}} Tail */
/** @typedef {{tails: Map<string, Tail>, lines: Line[], warnings: string[]}} Merged */

/**
 * The streams of the active tasks, and of the task that ended last.
 * @param {string} name
 * @returns {Promise<Stream[]>}
 */
async function streamsOf(name) {
  /** @type {Api<"Resolved">} */
  const resolved = await get("resolve", { name });
  const older = resolved.tasks.filter(({ phase }) => phase === "stopped" || phase === "failed").slice(0, -Math.max(1, resolved.containers.length));
  return resolved.tasks.filter((task) => !older.includes(task)).flatMap((task) => {
    const instance = typeof task.index === "number" ? `:${task.index}` : `#${task.number ?? ""}`;
    const label = `${resolved.name.replace(/^\//, "")}${instance}${task.container ? `/${task.container}` : ""}`;
    return ["stdout", "stderr"].map((file) => ({ key: `${task.id}/${file}`, task, file, label }));
  });
}

/**
 * Reads the end of a stream, unless its size is unchanged.
 * @param {Stream} stream
 * @param {number} color
 * @param {Tail} known
 * @returns {Promise<Tail>}
 */
async function readTail({ key, task, file, label }, color, known) {
  const read = (/** @type {Query} */ query) => request(path`tasks/${task.id}/logs`, { query: { framework: task.framework, file, length: 1, ...query } });
  const size = Number((await read({})).headers.get("shoal-file-size"));
  if (size === known.size) return known;
  const response = await read({ offset: Math.max(0, size - TAIL_BYTES), length: TAIL_BYTES });
  const start = Number(response.headers.get("shoal-file-offset"));
  const data = new Uint8Array(await response.arrayBuffer());
  /** @type {Partial<Api<"LogTimes">>} An agent of release 0.3 reports no times. */
  const { samples = [] } = await read({ offset: start, times: true }).then((times) => times.json()).catch(() => ({}));
  const decoder = new TextDecoder();
  /** @type {Line[]} */
  const lines = [];
  for (let from = start > 0 ? data.subarray(0, -1).indexOf(NEWLINE) + 1 : 0; from < data.length;) {
    const end = data.indexOf(NEWLINE, from) + 1 || data.length;
    const written = samples.find((sample) => sample.size >= start + end)?.time;
    const prefix = `\u001b[90m${written ? dateTime(written) : "no time"} \u001b[${color}m${label} |\u001b[0m `;
    // A stream keeps its order even if the agent's clock steps back.
    const time = Math.max(written ?? Date.now() / 1000, lines.at(-1)?.time ?? 0);
    const styled = parseAnsi(prefix + decoder.decode(data.subarray(from, end)));
    lines.push({ key: `${key}/${start + from}`, time, offset: start + from, length: end - from, ...styled });
    from = end;
  }
  return { size, lines };
}

/**
 * Sends one request at a time, because a browser has only six connections to each master.
 * @param {string[]} names
 * @param {Merged | null} before
 * @param {AbortSignal} signal
 * @returns {Promise<Merged>}
 */
async function merge(names, before, signal) {
  /** @type {Map<string, Tail>} */
  const tails = new Map();
  /** @type {Set<string>} */
  const warnings = new Set();
  /** @type {(name: string, thrown: unknown) => undefined} A task may have no sandbox yet, or none any more. */
  const warn = (name, thrown) => {
    const { status, message } = ApiError.of(thrown);
    if (status !== 404) warnings.add(`Cannot read the logs of ${name}: ${message}`);
    return undefined;
  };
  for (const [at, name] of names.entries()) {
    if (signal.aborted || tails.size === STREAMS) break;
    const streams = await streamsOf(name).catch((thrown) => warn(name, thrown));
    for (const stream of streams?.slice(0, STREAMS - tails.size) ?? []) {
      const known = before?.tails.get(stream.key) ?? { size: 0, lines: [] };
      const tail = await readTail(stream, COLORS[at % COLORS.length], known).catch((thrown) => warn(stream.label, thrown));
      tails.set(stream.key, tail ?? known);
    }
  }
  if (tails.size === STREAMS) warnings.add(`Only the first ${STREAMS / 2} tasks are shown.`);
  const lines = [...tails.values()].flatMap((tail) => tail.lines).sort((one, other) => one.time - other.time);
  return { tails, lines, warnings: [...warnings] };
}

/** @param {{names: string[]}} props */
export function MergedLogs({ names }) {
  const [merged, setMerged] = useState(/** @type {Merged | null} */ (null));
  useEffect(() => {
    const stop = new AbortController();
    /** @type {(before: Merged | null) => Promise<void>} */
    const poll = async (before) => {
      const next = document.hidden && before ? before : await merge(names, before, stop.signal);
      if (stop.signal.aborted) return;
      setMerged(next);
      window.setTimeout(() => poll(next), POLL_MS);
    };
    poll(null);
    return () => stop.abort();
  }, [names.join()]);
  const term = useQuery().q ?? "";
  const found = merged?.lines.filter(({ text }) => text.toLowerCase().includes(term.toLowerCase())) ?? [];
  const shown = found.slice(-SHOWN_LINES);
  const matches = search(shown, term);
  const [view, follows] = [useRef(/** @type {HTMLElement | null} */ (null)), useRef(true)];
  useLayoutEffect(() => void (follows.current && view.current?.scrollTo({ top: view.current.scrollHeight })), [merged, term]);
  const onScroll = (/** @type {{currentTarget: HTMLElement}} */ { currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
    follows.current = scrollHeight - scrollTop - clientHeight < END_PIXELS;
  };
  const count = `${shown.length < found.length ? `The last ${number(shown.length)} of ` : ""}${plural(found.length, "line")}`;
  return html`
    ${merged?.warnings.map((warning) => html`<${Notice} tone="warning">${warning}<//>`)}
    <${Card} actions=${html`<${SearchBox} label="Search the logs" />`} flush>
      <div class="log wraps" role="log" aria-live="off" aria-label="Merged logs" tabindex="0" ref=${view} onScroll=${onScroll}>
        <pre>${shown.map((line, at) => html`<${LogBlock} key=${line.key} block=${line} matches=${matches[at]} />`)}</pre>
        ${!merged && html`<div class="loading" role="status">Loading…</div>`}
        ${merged && shown.length === 0 && html`<${Empty} title=${term ? "No line matches" : "No output yet"} />`}
      </div>
      <p class="log-status muted">${count} · from the last ${bytes(TAIL_BYTES)} of each stream · times are approximate</p>
    <//>
  `;
}
