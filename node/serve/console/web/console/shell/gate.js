// What is shown without a session: the sign-in form, or the reason why this node has no console.
import { token } from "../lib/api.js";
import { html } from "../lib/html.js";
import { useResource } from "../lib/live.js";
import { ErrorNotice } from "../ui/layout.js";
import { useEffect } from "../vendor/preact.js";

/** @param {{error: import("../lib/api.js").ApiError}} props */
export function Gate({ error }) {
  const needsToken = error.status === 401 || error.status === 429;
  useEffect(() => void (document.title = needsToken ? "Sign in · Shoal" : "Shoal"), [needsToken]);
  return html`
    <main class="gate card stack">
      <div class="row"><img src="/console/logo.svg" alt="" width="36" height="36" /><h1>${needsToken ? "Sign in to Shoal" : "Shoal"}</h1></div>
      ${(!needsToken || token.value) && html`<${ErrorNotice} error=${error} />`}
      ${needsToken ? html`<${SignIn} />` : html`<${Masters} />`}
    </main>
  `;
}

function SignIn() {
  const onSubmit = (/** @type {SubmitEvent & {currentTarget: HTMLFormElement}} */ event) => {
    event.preventDefault();
    token.set(String(new FormData(event.currentTarget).get("token")).trim());
  };
  return html`
    <form class="stack" onSubmit=${onSubmit}>
      <label class="field">API token<input name="token" type="password" autocomplete="off" pattern="\\s*[!-~]+\\s*" required autofocus /></label>
      <button class="primary">Sign in</button>
      <p class="muted">An admin creates a token with <code>shoal token create NAME --role viewer</code>. It is kept until you close this tab.</p>
    </form>
  `;
}

/** Links to the consoles of the masters that this node knows by gossip. */
function Masters() {
  /** @type {Resource<Api<"MemberList">>} */
  const { data } = useResource("members", { role: "master", status: "alive" });
  const masters = (data?.members ?? []).map(({ name, tags }) => ({ name, http: tags.http })).filter(({ http }) => http);
  const url = (/** @type {string | undefined} */ http) => `${location.protocol}//${http}/${location.hash}`;
  return masters.length > 0 && html`
    <p>Open the console on a master:</p>
    <div class="row">${masters.map(({ name, http }) => html`<a class="button" href=${url(http)}>${name}</a>`)}</div>
  `;
}
