// Browses the sandbox of a task. The URL's parameter `path` selects a directory or a file.
import { ApiError, path, request } from "../../lib/api.js";
import { bytes } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { link, useQuery } from "../../lib/router.js";
import { Icon } from "../../ui/icon.js";
import { Card, Empty, Loaded } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";
import { None, Time } from "../../ui/values.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { parseAnsi } from "./ansi.js";
import { Download } from "./download.js";

const POLL_MS = 5000;
const PREVIEW_BYTES = 256 * 1024;
const ENTRIES = 1000;

/** @typedef {{task: string, framework?: string, parts: string[]}} Place `parts` are the segments of a path. */

/** @param {Place} place */
const urlOf = ({ task, framework, parts }) => link.task(task, { framework, tab: "files", path: parts.join("/") });

/**
 * @param {Place} place
 * @param {AbortSignal} signal
 */
const open = ({ task, framework, parts }, signal = new AbortController().signal) =>
  request(path`tasks/${task}/file`, { query: { framework, path: parts.join("/") }, signal });

/** @param {{task: string, framework?: string}} props */
export function Files({ task, framework }) {
  const parts = (useQuery().path ?? "").split("/").filter(Boolean);
  return html`<${Listing} key=${parts.join("/")} task=${task} framework=${framework} parts=${parts} />`;
}

/** @param {Place} place */
function Listing(place) {
  const { task, framework, parts } = place;
  /** @type {Resource<Api<"SandboxListing">>} */
  const listing = useResource(path`tasks/${task}/files`, { framework, path: parts.join("/") }, { every: POLL_MS });
  const crumbs = ["Sandbox", ...parts].map((name, at) => at === parts.length
    ? html`<strong aria-current="location">${name}</strong>`
    : html`<a href=${urlOf({ ...place, parts: parts.slice(0, at) })}>${name}</a><span class="muted">/</span>`);
  const header = html`
    <nav class="row grow file-path" aria-label="Path">${crumbs}</nav>
    ${listing.data?.kind === "file" && html`<${Download} label="Download" name=${parts.at(-1)} load=${async () => (await open(place)).blob()} />`}
  `;
  return html`
    <${Card} actions=${header} flush>
      <${Loaded} resource=${listing}>${(/** @type {Api<"SandboxListing">} */ { kind, entries }) => {
        if (kind === "folder") return html`<${Directory} place=${place} entries=${entries} />`;
        if (kind === "file") return html`<${Preview} place=${place} file=${entries[0]} />`;
        return html`<${Empty} title="This is not a regular file" />`;
      }}<//>
    <//>
  `;
}

/** @param {{place: Place, entries: Api<"SandboxFile">[]}} props */
function Directory({ place, entries }) {
  const below = (/** @type {string} */ name) => ({ ...place, parts: [...place.parts, name] });
  /** @type {Column<Api<"SandboxFile">>[]} */
  const columns = [
    {
      title: "Name",
      class: "wide",
      cell: ({ name, kind }) => html`
        <a class="file-name" href=${urlOf(below(name))}><${Icon} name=${kind === "folder" ? kind : "file"} />${name}${kind === "folder" && "/"}</a>
      `,
    },
    { title: "Size", class: "number", cell: ({ kind, size }) => (kind === "file" ? bytes(size) : html`<${None} />`) },
    { title: "Mode", class: "optional mono", cell: ({ mode }) => mode },
    { title: "Owner", class: "optional", cell: ({ user }) => user },
    { title: "Modified", class: "number", cell: ({ modified }) => html`<${Time} at=${modified} />` },
    {
      title: "Download",
      class: "number file-action",
      cell: ({ name, kind }) => kind === "file" && html`<${Download} name=${name} load=${async () => (await open(below(name))).blob()} />`,
    },
  ];
  const rank = (/** @type {Api<"SandboxFile">} */ { kind }) => (kind === "folder" ? 0 : 1);
  const rows = [...entries].sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name)).slice(0, ENTRIES);
  return html`
    <${Table} label="Files" columns=${columns} rows=${rows} rowKey=${(/** @type {Api<"SandboxFile">} */ { name }) => name}
      empty=${html`<${Empty} title="This directory is empty" />`} />
    ${entries.length > ENTRIES && html`<p class="pager muted"><code>shoal fs ls</code> lists the other ${entries.length - ENTRIES}.</p>`}
  `;
}

/**
 * The start of a file as text, or null if it is binary.
 * @param {Place} place
 * @param {AbortSignal} signal
 */
async function readStart(place, signal) {
  const [reader, decoder] = [(await open(place, signal)).body?.getReader(), new TextDecoder()];
  let [text, left] = ["", PREVIEW_BYTES];
  while (reader && left > 0) {
    const { value } = await reader.read();
    if (!value) break;
    text += decoder.decode(value.subarray(0, left), { stream: true });
    left -= value.length;
  }
  await reader?.cancel();
  return text.includes("\0") ? null : parseAnsi(text).text;
}

/** @param {{place: Place, file: Api<"SandboxFile">}} props */
function Preview({ place, file }) {
  const [start, setStart] = useState(/** @type {Resource<string | null>} */ ({}));
  useEffect(() => {
    const loading = new AbortController();
    const show = (/** @type {Resource<string | null>} */ result) => void (loading.signal.aborted || setStart(result));
    readStart(place, loading.signal).then((data) => show({ data }), (thrown) => show({ error: ApiError.of(thrown) }));
    return () => loading.abort();
  }, [file.size > PREVIEW_BYTES || `${file.size} ${file.modified}`]);
  const size = file.size > PREVIEW_BYTES ? `The first ${bytes(PREVIEW_BYTES)} of ${bytes(file.size)}` : bytes(file.size);
  return html`
    <${Loaded} resource=${start}>${(/** @type {string | null} */ text) => {
      if (text === null) return html`<${Empty} title="This file is not text"><p>Download it to see its ${bytes(file.size)}.</p><//>`;
      if (text === "") return html`<${Empty} title="This file is empty" />`;
      return html`
        <div class="log wraps preview" role="group" aria-label=${file.name} tabindex="0"><pre>${text}</pre></div>
        <p class="log-status muted">${size}</p>
      `;
    }}<//>
  `;
}
