// A text area with line numbers, which marks the lines that have errors. Tab leaves it, as it leaves any field.
import { html } from "../../lib/html.js";

/**
 * Moves the caret to a position.
 * @param {HTMLTextAreaElement} area
 * @param {{line: number, column: number}} position
 */
export function reveal(area, { line, column }) {
  const offset = area.value.split("\n", line - 1).reduce((sum, text) => sum + text.length + 1, column - 1);
  area.setSelectionRange(offset, offset);
  area.focus();
}

/**
 * @param {{text: string, onInput: (text: string) => void, errors: Api<"SpecError">[], describedBy: string,
 *   area: import("preact").RefObject<HTMLTextAreaElement | null>}} props
 */
export function Editor({ text, onInput, errors, describedBy, area }) {
  const numbers = text.split("\n").map((_, at) => at + 1);
  const marked = [...new Set(errors.map(({ line }) => Math.min(line, numbers.length)))];
  return html`
    <div class="editor mono">
      ${marked.map((line) => html`<div class="editor-mark" style=${{ "--line": line }}></div>`)}
      <div class="editor-numbers" aria-hidden="true">${numbers.join("\n")}</div>
      <textarea ref=${area} aria-label="Definition in TOML" aria-invalid=${errors.length > 0} aria-describedby=${describedBy}
        rows=${numbers.length + 1} wrap="off" spellcheck=${false} autocapitalize="off" autocomplete="off" value=${text}
        onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => onInput(event.currentTarget.value)}></textarea>
    </div>
  `;
}
