// Lets xterm.js work under a policy that forbids inline styles. It creates style elements and sets style attributes,
// which that policy blocks. The same rules are allowed through the CSS object model.

/** A stand-in for `document`, and the function that removes its style sheets. */
export function cssomDocument() {
  /** @type {CSSStyleSheet[]} */
  const sheets = [];
  const createElement = (/** @type {string} */ name) => {
    if (name === "style") {
      const sheet = new CSSStyleSheet();
      sheets.push(sheet);
      document.adoptedStyleSheets.push(sheet);
      return Object.defineProperty(document.createElement("template"), "textContent", { set: (rules) => sheet.replaceSync(rules) });
    }
    const element = document.createElement(name);
    element.setAttribute = setAttribute;
    return element;
  };
  const proxy = new Proxy(document, {
    get(target, key) {
      const value = key === "createElement" ? createElement : Reflect.get(target, key);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const dispose = () => void (document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet)));
  return { document: proxy, dispose };
}

/**
 * @this {HTMLElement}
 * @param {string} name
 * @param {string} value
 */
function setAttribute(name, value) {
  if (name === "style") this.style.cssText = value;
  else HTMLElement.prototype.setAttribute.call(this, name, value);
}
