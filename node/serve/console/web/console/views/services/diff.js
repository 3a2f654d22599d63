// The differences between two definitions.
import { path } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Loaded } from "../../ui/layout.js";
import { diffLines } from "../../vendor/diff.js";
import { useMemo } from "../../vendor/preact.js";

const CONTEXT_LINES = 4;
/** A text of up to this many lines is shown whole. */
const SHORT_LINES = 40;
/** Beyond this many changed lines, the whole text is shown as replaced. */
const MOST_EDITS = 2000;

/**
 * The changed lines, with their neighbours and with the headers of tables. Null stands for omitted lines.
 * @param {string} before
 * @param {string} after
 */
function compare(before, after) {
  const whole = [{ value: before, removed: true, added: false }, { value: after, removed: false, added: true }];
  const lines = (diffLines(before, after, { maxEditLength: MOST_EDITS }) ?? whole).flatMap(({ value, added, removed }) => {
    return (value.match(/.*\n|.+/g) ?? []).map((text) => ({ text, added, removed }));
  });
  if (lines.length <= SHORT_LINES) return lines;
  const isShown = lines.map(({ text }, at) => {
    const near = lines.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1);
    return text.startsWith("[") || near.some(({ added, removed }) => added || removed);
  });
  return lines.flatMap((line, at) => (isShown[at] ? [line] : isShown[at - 1] === false ? [] : [null]));
}

/** @param {{before: string, after: string}} props */
export function Diff({ before, after }) {
  const lines = useMemo(() => compare(before, after), [before, after]);
  if (before === after) return html`<p class="muted">The definitions are the same.</p>`;
  const rows = lines.map((line) => {
    if (!line) return html`<span class="muted"><span> </span>⋯</span>`;
    if (line.added) return html`<ins class="good"><span>+</span>${line.text}</ins>`;
    return line.removed ? html`<del class="bad"><span>−</span>${line.text}</del>` : html`<span><span> </span>${line.text}</span>`;
  });
  return html`<pre class="diff">${rows}</pre>`;
}

/** @param {{id: string, from?: number | null, to: number}} props Without `from`, all lines are new. */
export function VersionDiff({ id, from, to }) {
  const [route, options] = [path`specs/${id}/toml`, { every: 60_000 }];
  /** @type {Resource<Api<"SpecText">>[]} */
  const [before, after] = [useResource(from ? route : null, { version: from }, options), useResource(route, { version: to }, options)];
  if (from && !before.data) return html`<${Loaded} resource=${before} />`;
  if (!after.data) return html`<${Loaded} resource=${after} />`;
  return html`<${Diff} before=${before.data?.toml ?? ""} after=${after.data.toml} />`;
}
