// The entry point of the console.
import { html } from "./console/lib/html.js";
import { App } from "./console/shell/app.js";
import { render } from "./console/vendor/preact.js";

render(html`<${App} />`, /** @type {HTMLElement} */ (document.getElementById("console")));
