// Single sign-on with the authorization code flow. The console's start page is the redirect URI.
import { ApiError, request, token } from "./api.js";
import { session } from "./session.js";
import { Store } from "./store.js";

const FLOW_KEY = "shoal.flow";

/** Why the last sign-in or sign-out failed. */
export const failure = new Store(/** @type {ApiError | null} */ (null));
token.subscribe(() => failure.set(null));

/**
 * Omits the tab's token, which may have expired.
 * @param {string} route
 * @param {Api<"CodeStart"> | Api<"CodeFinish">} [body]
 */
async function call(route, body) {
  return (await request(`sso/${route}`, { method: body ? "POST" : "GET", body, bearer: "" })).json();
}

/** @returns {Promise<Api<"SignInOptions">>} */
export const signInOptions = () => call("options");

/**
 * Leaves for the provider's page.
 * @param {string} provider
 */
export async function startSignIn(provider) {
  try {
    /** @type {Api<"CodeFlow">} */
    const { url, state, flow } = await call("code/start", { provider, redirect_uri: `${location.origin}/` });
    sessionStorage.setItem(FLOW_KEY, JSON.stringify({ state, flow, view: location.hash }));
    location.assign(url);
  } catch (thrown) {
    failure.set(ApiError.of(thrown));
  }
}

/** After a redirect from the provider, redeems the code and returns to the view at which the sign-in started. */
export async function finishSignIn() {
  const { state, code, iss, error, error_description: detail } = Object.fromEntries(new URLSearchParams(location.search));
  if (!state) return;
  const started = JSON.parse(sessionStorage.getItem(FLOW_KEY) ?? "{}");
  sessionStorage.removeItem(FLOW_KEY);
  history.replaceState(null, "", `/${started.view ?? ""}`);
  dispatchEvent(new HashChangeEvent("hashchange"));
  try {
    if (state !== started.state) throw new ApiError(400, { error: "this sign-in did not start in this tab", hint: "Sign in again." });
    if (!code) throw new ApiError(401, { error: "the provider refused the sign-in", detail: detail ?? error });
    /** @type {Api<"CreatedToken">} */
    const created = await call("code/finish", { flow: started.flow, code, state, iss });
    token.set(created.token);
  } catch (thrown) {
    failure.set(ApiError.of(thrown));
  }
}

/** Forgets the token at once. A token of single sign-on, whose name is PROVIDER:PERSON, is also revoked. */
export async function signOut() {
  const [bearer, isRevocable] = [token.value, session.value?.caller?.includes(":")];
  token.set("");
  try {
    if (isRevocable) await request("sso/sign-out", { method: "POST", bearer });
  } catch (thrown) {
    const { status, message: detail } = ApiError.of(thrown);
    if (status !== 401) failure.set(new ApiError(status, { error: "you are signed out, but your token may stay valid until it expires", detail }));
  }
}
