// Finds a search term in the blocks of a log, and renders them with colours and highlights.
import { html } from "../../lib/html.js";
import { useMemo } from "../../vendor/preact.js";

/** Only the newest matches are highlighted, which bounds the number of elements. */
export const MATCHES = 2000;

/** @typedef {import("./log-window.js").Block} Block */
/** @typedef {[start: number, end: number]} Match */

/**
 * The matches of `term` in each block, in any case.
 * @param {Block[]} blocks
 * @param {string} term
 */
export function search(blocks, term) {
  const pattern = new RegExp(term.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi");
  let left = term ? MATCHES : 0;
  const newestFirst = [...blocks].reverse().map(({ text }) => {
    const found = left > 0 ? [...text.matchAll(pattern)].slice(-left) : [];
    left -= found.length;
    return found.map(({ index, 0: { length } }) => /** @type {Match} */ ([index, index + length]));
  });
  return newestFirst.reverse();
}

/** @param {{block: Block, matches: Match[], current?: number}} props `current` is the start of the selected match. */
export function LogBlock({ block, matches, current }) {
  return useMemo(() => {
    const { text, styles } = block;
    let style = 0;
    const styled = (/** @type {number} */ from, /** @type {number} */ to) => {
      const parts = [];
      while (from < to) {
        while (styles[style + 1]?.start <= from) style += 1;
        const [{ className }, end] = [styles[style], Math.min(to, styles[style + 1]?.start ?? to)];
        parts.push(className ? html`<span class=${className}>${text.slice(from, end)}</span>` : text.slice(from, end));
        from = end;
      }
      return parts;
    };
    const parts = matches.flatMap(([start, end], at) => [
      styled(matches[at - 1]?.[1] ?? 0, start),
      html`<mark aria-current=${start === current ? "true" : null}>${styled(start, end)}</mark>`,
    ]);
    return html`<div>${parts}${styled(matches.at(-1)?.[1] ?? 0, text.length)}</div>`;
  }, [block, matches.join(), current]);
}
