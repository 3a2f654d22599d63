// What is shown without a session: the sign-in form, or the reason why this node has no console.
import { ApiError, token } from "../lib/api.js";
import { html } from "../lib/html.js";
import { useResource } from "../lib/live.js";
import { failure, signInOptions, startSignIn } from "../lib/sso.js";
import { useStore } from "../lib/store.js";
import { ErrorNotice } from "../ui/layout.js";
import { useEffect, useState } from "../vendor/preact.js";

/** @param {{error: ApiError}} props */
export function Gate({ error }) {
  const needsToken = error.status === 401 || error.status === 429;
  // The API's hint names commands, which a person with single sign-on does not need.
  const reason = error.status === 401 ? new ApiError(401, { ...error.body, hint: "Sign in again." }) : error;
  const shown = useStore(failure) ?? ((!needsToken || token.value) && reason);
  useEffect(() => void (document.title = needsToken ? "Sign in · Shoal" : "Shoal"), [needsToken]);
  return html`
    <main class="gate card stack">
      <div class="row"><img src="/console/logo.svg" alt="" width="36" height="36" /><h1>${needsToken ? "Sign in to Shoal" : "Shoal"}</h1></div>
      ${shown && html`<${ErrorNotice} error=${shown} />`}
      ${needsToken ? html`<${SignIn} />` : html`<${Masters} />`}
    </main>
  `;
}

function SignIn() {
  const [providers, setProviders] = useState(/** @type {string[]} */ ([]));
  useEffect(() => void signInOptions().then((options) => setProviders(options.providers), () => setProviders([])), []);
  const onSubmit = (/** @type {SubmitEvent & {currentTarget: HTMLFormElement}} */ event) => {
    event.preventDefault();
    token.set(String(new FormData(event.currentTarget).get("token")).trim());
  };
  return html`
    ${providers.map((name) => html`<button class="primary" onClick=${() => startSignIn(name)}>Continue with ${name}</button>`)}
    <form class="stack" onSubmit=${onSubmit}>
      <label class="field">API token<input name="token" type="password" autocomplete="off" pattern="\\s*[!-~]+\\s*" required autofocus /></label>
      <button class=${providers.length > 0 ? "" : "primary"}>Sign in</button>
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
