// The entry point of the console.
import { html } from "./console/lib/html.js";
import { finishSignIn } from "./console/lib/sso.js";
import { App } from "./console/shell/app.js";
import { render } from "./console/vendor/preact.js";

await finishSignIn();
render(html`<${App} />`, /** @type {HTMLElement} */ (document.getElementById("console")));
