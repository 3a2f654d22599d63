// The routes of secrets, API tokens, join tokens and notifications.
import { html } from "../../lib/html.js";
import { can } from "../../lib/session.js";
import { Empty, Page } from "../../ui/layout.js";
import { Join } from "./join.js";
import { Notifications } from "./notifications.js";
import { Secret, Secrets } from "./secrets.js";
import { Tokens } from "./tokens.js";

/** @type {(needs: string, view: import("preact").FunctionComponent<never>) => Route["view"]} */
const guarded = (needs, view) => (props) => (can(needs) ? html`<${view} ...${props} />` : html`
  <${Page} title="Not permitted"><${Empty} title="Your role does not permit this page." /><//>
`);

/** @type {Route[]} */
export const routes = [
  { path: "secrets", view: guarded("GET secrets", Secrets) },
  { path: "secrets/:name", view: guarded("GET secrets", Secret) },
  { path: "tokens", view: guarded("GET tokens", Tokens) },
  { path: "join", view: guarded("GET cluster/join-tokens", Join) },
  { path: "notifications", view: guarded("GET channels", Notifications) },
];
