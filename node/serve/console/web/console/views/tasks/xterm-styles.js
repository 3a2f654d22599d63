// Lets xterm.js work under a policy that forbids inline styles. It creates style elements and sets style attributes,
// which that policy blocks. The same rules are allowed through the CSS object model.
//
// Its option `documentOverride` is not enough: the viewport and the rows ignore it.

/** Makes `document.createElement` return elements that are styled through the CSS object model. */
export function routeStylesThroughCssom() {
  Object.assign(document, { createElement });
}

/** @param {string} name */
function createElement(name) {
  if (name === "style") return styleStandIn();
  const element = Document.prototype.createElement.call(document, name);
  return name === "span" ? Object.assign(element, { setAttribute }) : element;
}

/** An invisible element whose text becomes a style sheet of the document, until the element is removed. */
function styleStandIn() {
  const [element, sheet] = [document.createElement("template"), new CSSStyleSheet()];
  document.adoptedStyleSheets.push(sheet);
  element.remove = () => void (document.adoptedStyleSheets = document.adoptedStyleSheets.filter((other) => other !== sheet));
  return Object.defineProperty(element, "textContent", { set: sheet.replaceSync.bind(sheet) });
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
