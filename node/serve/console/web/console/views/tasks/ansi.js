// Turns a program's output into plain text and colours. All other escape sequences and control characters are dropped.

const [ESCAPE, BELL] = ["\u001b", "\u0007"];
/** A control sequence, an operating system command, another escape, or a control character. Source: ECMA-48. */
const CONTROL = new RegExp(
  `${ESCAPE}(?:\\[([0-?]*)[ -/]*([@-~])|\\][^${BELL}${ESCAPE}\\n]*${BELL}?|[ -/]*[0-~])|\\r+\\n?|[^\\P{Cc}\\n\\t]`,
  "gu",
);
const COLORS = ["gray", "red", "green", "yellow", "blue", "magenta", "cyan", ""];

/** @typedef {{color: string, isBold: boolean}} Style */
/** @typedef {{text: string, styles: {start: number, className: string}[]}} Styled Each style lasts until the next. */

/**
 * @param {Style} style
 * @param {number[]} codes The parameters of "select graphic rendition".
 */
function restyle(style, codes) {
  for (let at = 0; at < codes.length; at += 1) {
    const code = codes[at];
    if (code === 0 || code === 1 || code === 22) style.isBold = code === 1;
    if (code === 0 || code === 38 || code === 39) style.color = "";
    if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) style.color = COLORS[code % 10];
    // The arguments of an extended colour are not codes.
    if (code === 38 || code === 48) at += codes[at + 1] === 5 ? 2 : 4;
  }
}

/**
 * @param {string} output
 * @returns {Styled}
 */
export function parseAnsi(output) {
  const [style, styles] = [{ color: "", isBold: false }, [{ start: 0, className: "" }]];
  let [text, from] = ["", 0];
  for (const found of output.matchAll(CONTROL)) {
    text += output.slice(from, found.index) + (found[0].startsWith("\r") ? "\n" : "");
    from = found.index + found[0].length;
    if (found[2] !== "m") continue;
    restyle(style, found[1].split(";").map(Number));
    const classes = [style.color && `ansi-${style.color}`, style.isBold && "ansi-bold"];
    styles.push({ start: text.length, className: classes.filter(Boolean).join(" ") });
  }
  return { text: text + output.slice(from), styles };
}
