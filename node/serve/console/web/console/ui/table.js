// Tables, and the controls of lists that the server searches and pages. Their state is in the URL.
import { number } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useResource } from "../lib/live.js";
import { setQuery, useQuery } from "../lib/router.js";
import { useEffect, useState } from "../vendor/preact.js";
import { Icon } from "./icon.js";
import { Empty } from "./layout.js";

const PAGE_ROWS = 50;
const FIRST_ROWS = 20;
const TYPING_MS = 200;

/**
 * @template Row
 * @param {{label: string, columns: Column<Row>[], rows: Row[], rowKey?: (row: Row) => string, empty?: Children}} props
 */
export function Table({ label, columns, rows, rowKey, empty }) {
  if (rows.length === 0) return empty ?? html`<${Empty} title="Nothing to show" />`;
  const cells = (/** @type {Row} */ row) => columns.map((column) => html`<td class=${column.class}>${column.cell(row)}</td>`);
  return html`
    <div class="table" role="group" aria-label=${label} tabindex="0">
      <table aria-label=${label}>
        <thead><tr>${columns.map((column) => html`<th scope="col" class=${column.class}>${column.title}</th>`)}</tr></thead>
        <tbody>${rows.map((row, at) => html`<tr key=${rowKey?.(row) ?? at}>${cells(row)}</tr>`)}</tbody>
      </table>
    </div>
  `;
}

/**
 * A table without pages. `command` prints all rows.
 * @template Row
 * @param {{label: string, columns: Column<Row>[], rows: Row[], command: string}} props
 */
export function FirstRows({ label, columns, rows, command }) {
  return html`
    <${Table} label=${label} columns=${columns} rows=${rows.slice(0, FIRST_ROWS)} />
    ${rows.length > FIRST_ROWS && html`<p class="pager muted"><code>${command}</code> lists the other ${number(rows.length - FIRST_ROWS)}.</p>`}
  `;
}

/** @param {string | undefined} page Counts from 1. */
const offsetOf = (page) => (Math.max(1, Math.floor(Number(page)) || 1) - 1) * PAGE_ROWS;

/** @type {<Row>(rows: Row[], page: string | undefined) => Row[]} One page of a list that is loaded as a whole. */
export const pageOf = (rows, page) => rows.slice(offsetOf(page), offsetOf(page) + PAGE_ROWS);

/**
 * The page of a list that the URL's `q` and `page` select.
 * @template T
 * @param {string | null} route
 * @param {Query} [filters]
 * @param {{every?: number}} [options] As for `useResource`.
 * @returns {Resource<T>}
 */
export function usePage(route, filters, options) {
  const { q, page } = useQuery();
  return useResource(route, { q, offset: offsetOf(page), limit: PAGE_ROWS, ...filters }, options);
}

/** @param {{total: number}} props */
export function Pager({ total }) {
  const offset = offsetOf(useQuery().page);
  const [page, last] = [offset / PAGE_ROWS + 1, Math.max(1, Math.ceil(total / PAGE_ROWS))];
  useEffect(() => void (page > last && setQuery({ page: last })), [page, last]);
  if (last === 1) return null;
  return html`
    <nav class="pager" aria-label="Pages">
      <span class="muted grow">${number(offset + 1)}–${number(Math.min(total, offset + PAGE_ROWS))} of ${number(total)}</span>
      <button disabled=${page === 1} onClick=${() => setQuery({ page: page - 1 })}>Previous</button>
      <button disabled=${page >= last} onClick=${() => setQuery({ page: page + 1 })}>Next</button>
    </nav>
  `;
}

/** @param {{label: string, name?: string}} props Edits the URL's parameter `name`. */
export function SearchBox({ label, name = "q" }) {
  const applied = useQuery()[name] ?? "";
  const [text, setText] = useState(applied);
  useEffect(() => setText(applied), [applied]);
  useEffect(() => {
    const timer = setTimeout(() => text !== applied && setQuery({ [name]: text }), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  const onInput = (/** @type {{currentTarget: HTMLInputElement}} */ event) => setText(event.currentTarget.value);
  return html`
    <label class="search-box">
      <${Icon} name="search" />
      <input type="search" aria-label=${label} placeholder=${label} maxlength="60" value=${text} onInput=${onInput} />
    </label>
  `;
}

/** @param {{label: string, name: string, options: [string, string][]}} props Each option is a value and its title. */
export function Filter({ label, name, options }) {
  const onChange = (/** @type {{currentTarget: HTMLSelectElement}} */ event) => setQuery({ [name]: event.currentTarget.value });
  return html`
    <select aria-label=${label} value=${useQuery()[name] ?? ""} onChange=${onChange}>
      ${options.map(([value, title]) => html`<option value=${value}>${title}</option>`)}
    </select>
  `;
}
