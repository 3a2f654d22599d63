// A text area with line numbers and colours, which marks the lines that have errors. Tab leaves it, as it leaves any field.
import { html } from "../../lib/html.js";

/** A longer text is shown without colours. */
const COLOURED_CHARACTERS = 50_000;
/** A comment, a string, a table header, or a number or boolean. The server does the real parsing. */
const TOKEN = /(#.*)|("""[^]*?"""|'''[^]*?'''|"(?:\\.|[^"\\\n])*"|'[^'\n]*')|(^\[.*\])|((?<![\w.-])(?:\d[\d._]*|true|false)(?![\w-]))/m;
const CLASSES = ["", "muted", "toned good", "toned accent", "toned busy"];

/** @param {string} text */
function coloured(text) {
  if (text.length > COLOURED_CHARACTERS) return text;
  return text.split(TOKEN).map((part, at) => (part && at % 5 > 0 ? html`<span class=${CLASSES[at % 5]}>${part}</span>` : part));
}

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
      <div class="editor-text">
        <div>
          <div aria-hidden="true">${coloured(text)}${"\n\n"}</div>
          <textarea ref=${area} aria-label="Definition in TOML" aria-invalid=${errors.length > 0} aria-describedby=${describedBy}
            wrap="off" spellcheck=${false} autocapitalize="off" autocomplete="off" value=${text}
            onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => onInput(event.currentTarget.value)}></textarea>
        </div>
      </div>
    </div>
  `;
}
