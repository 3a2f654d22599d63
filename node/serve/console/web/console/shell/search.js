// Keyboard search over pages, services, jobs, agents and tasks.
import { get } from "../lib/api.js";
import { html } from "../lib/html.js";
import { href, link, navigate } from "../lib/router.js";
import { can } from "../lib/session.js";
import { Dialog } from "../ui/actions.js";
import { Icon } from "../ui/icon.js";
import { useEffect, useState } from "../vendor/preact.js";
import { sections } from "./sections.js";

const TYPING_MS = 120;
const ROWS_PER_KIND = 5;

/** @typedef {{kind: string, icon: string, title: string, url: string}} Hit */

/** The list route, the field with the name, and the kind of each object. */
const SOURCES = /** @type {const} */ ([
  ["services", "service", "service"],
  ["jobs", "name", "job"],
  ["agents", "name", "agent"],
  ["tasks", "id", "task"],
]);

/**
 * @param {string} text
 * @returns {Promise<Hit[]>}
 */
async function find(text) {
  const pages = sections().filter(({ title }) => title.toLowerCase().includes(text.toLowerCase()));
  const sources = SOURCES.filter(([route]) => text !== "" && can(`GET ${route}`));
  const lists = sources.map(async ([route, field, kind]) => {
    /** @type {Record<string, Record<string, string>[]>} */
    const found = await get(route, { q: text, limit: ROWS_PER_KIND });
    return found[route].map((row) => ({ kind, icon: route, title: row[field], url: link[kind](row[field]) }));
  });
  const objects = (await Promise.allSettled(lists)).flatMap((list) => (list.status === "fulfilled" ? list.value : []));
  return [...pages.map(({ route, title }) => ({ kind: "page", icon: route || "overview", title, url: href(route) })), ...objects];
}

export function Search() {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    const onKey = (/** @type {KeyboardEvent} */ event) => {
      const inside = (/** @type {string} */ selector) => event.target instanceof Element && event.target.closest(selector);
      const isShortcut = event.key === "k" && (event.ctrlKey || event.metaKey) && !inside(".xterm, dialog");
      if (!isShortcut && (event.key !== "/" || inside("input, textarea, select, dialog"))) return;
      event.preventDefault();
      setOpen(true);
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  return html`
    <button class="search-button" onClick=${() => setOpen(true)}><${Icon} name="search" /><span class="grow">Search</span><kbd aria-hidden="true">/</kbd></button>
    ${isOpen && html`<${Palette} onClose=${() => setOpen(false)} />`}
  `;
}

/** @param {{onClose: () => void}} props */
function Palette({ onClose }) {
  const [text, setText] = useState("");
  const [{ hits, selected, of }, setResult] = useState({ hits: /** @type {Hit[]} */ ([]), selected: 0, of: "" });
  useEffect(() => {
    let isCurrent = true;
    const show = async () => find(text.trim()).then((found) => isCurrent && setResult({ hits: found, selected: 0, of: text }));
    const timer = setTimeout(show, text ? TYPING_MS : 0);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [text]);
  useEffect(() => void document.getElementById(`hit-${selected}`)?.scrollIntoView({ block: "nearest" }), [selected]);
  const open = (/** @type {Hit | undefined} */ hit) => {
    if (!hit) return;
    onClose();
    navigate(hit.url);
  };
  const onKeyDown = async (/** @type {KeyboardEvent & {currentTarget: HTMLInputElement}} */ event) => {
    const step = { ArrowDown: 1, ArrowUp: hits.length - 1 }[event.key];
    if (step === undefined && event.key !== "Enter") return;
    event.preventDefault();
    const typed = event.currentTarget.value;
    if (step === undefined) open(of === typed ? hits[selected] : (await find(typed.trim()))[0]);
    else setResult({ hits, of, selected: (selected + step) % Math.max(1, hits.length) });
  };
  const onInput = (/** @type {{currentTarget: HTMLInputElement}} */ event) => setText(event.currentTarget.value);
  return html`
    <${Dialog} title="Search" class="palette" onClose=${onClose}>
      <input role="combobox" aria-label="Search" aria-controls="hits" aria-expanded=${hits.length > 0}
        aria-activedescendant=${hits.length > 0 ? `hit-${selected}` : null} placeholder="Search services, jobs, agents and tasks"
        maxlength="60" value=${text} onInput=${onInput} onKeyDown=${onKeyDown} />
      <ul id="hits" role="listbox" aria-label="Results" hidden=${hits.length === 0}>
        ${hits.map((hit, at) => html`
          <li id="hit-${at}" role="option" aria-selected=${at === selected} onClick=${() => open(hit)}>
            <${Icon} name=${hit.icon} /><span class="grow truncate">${hit.title}</span><span class="muted">${hit.kind}</span>
          </li>
        `)}
      </ul>
      ${hits.length === 0 && of !== "" && html`<p class="empty" role="status">Nothing matches.</p>`}
    <//>
  `;
}
