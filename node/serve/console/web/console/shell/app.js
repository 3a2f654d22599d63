// The root component: signs in, and shows the view of the current URL inside the navigation.
import { ApiError, connection, get, rejections, token } from "../lib/api.js";
import { html } from "../lib/html.js";
import { lastCurrent, watch } from "../lib/live.js";
import { address, href, match } from "../lib/router.js";
import { session } from "../lib/session.js";
import { useStore } from "../lib/store.js";
import { Toast } from "../ui/actions.js";
import { Empty, Notice, Page } from "../ui/layout.js";
import { Time } from "../ui/values.js";
import { useEffect, useErrorBoundary, useRef, useState } from "../vendor/preact.js";
import { routes as admin } from "../views/admin/routes.js";
import { routes as chaos } from "../views/chaos/routes.js";
import { routes as cluster } from "../views/cluster/routes.js";
import { routes as fleet } from "../views/fleet/routes.js";
import { routes as jobs } from "../views/jobs/routes.js";
import { routes as kv } from "../views/kv/routes.js";
import { Overview } from "../views/overview.js";
import { routes as services } from "../views/services/routes.js";
import { routes as tasks } from "../views/tasks/routes.js";
import { Gate } from "./gate.js";
import { Sidebar, TopBar } from "./navigation.js";

const RETRY_MS = 3000;
/** @type {Route[]} */
const ROUTES = [{ path: "", view: Overview }, ...services, ...jobs, ...tasks, ...fleet, ...cluster, ...kv, ...chaos, ...admin];

export function App() {
  const [error, setError] = useState(/** @type {ApiError | null} */ (null));
  const current = useStore(session);
  useEffect(() => {
    let [timer, isCurrent, isLoading] = [0, true, false];
    const load = async () => {
      clearTimeout(timer);
      isLoading = true;
      try {
        const found = /** @type {Api<"Session">} */ (await get("session"));
        if (isCurrent) session.set(found);
      } catch (thrown) {
        if (!isCurrent) return;
        const failure = ApiError.of(thrown);
        setError(failure);
        if (failure.status >= 400 && failure.status < 500) session.set(null);
        else timer = window.setTimeout(load, RETRY_MS);
      }
      isLoading = false;
    };
    // A token can expire or be revoked while the page is open. The check's own 401 must not restart the check.
    const unsubscribe = rejections.subscribe(() => void (session.value && !isLoading && load()));
    load();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
      unsubscribe();
    };
  }, [useStore(token)]);
  if (current) return html`<${Console} key=${current.caller} />`;
  return error && html`<${Gate} error=${error} />`;
}

function Console() {
  const { route } = useStore(address);
  const [isMenuOpen, setMenuOpen] = useState(false);
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const focusMain = () => main.current?.focus({ preventScroll: true });
  useEffect(watch, []);
  useEffect(() => {
    setMenuOpen(false);
    scrollTo(0, 0);
    focusMain();
  }, [route]);
  return html`
    <div class="app ${isMenuOpen ? "menu-open" : ""}">
      <button class="skip" onClick=${focusMain}>Skip to content</button>
      <${Sidebar} />
      <div class="content">
        <${TopBar} isMenuOpen=${isMenuOpen} onMenu=${() => setMenuOpen(!isMenuOpen)} />
        <main ref=${main} tabindex="-1">
          <${StaleNotice} />
          <${View} key=${route} route=${route} />
        </main>
      </div>
      <${Toast} />
    </div>
  `;
}

/** @param {{route: string}} props */
function View({ route }) {
  const [error] = useErrorBoundary(console.error);
  const found = match(ROUTES, route);
  if (found && !error) return html`<${found.view} ...${found.props} />`;
  return html`
    <${Page} title=${error ? "This page failed" : "Page not found"}>
      <${Empty} title=${error ? String(error) : "No page has this address."}><a href=${href("")}>Go to the overview</a><//>
    <//>
  `;
}

function StaleNotice() {
  const [state, since] = [useStore(connection), useStore(lastCurrent)];
  const title = state === "offline" ? "No master is reachable" : "The cluster has no leader";
  return html`
    <div class="stale" role="status">
      ${state !== "live" && html`
        <${Notice} tone="warning" title="${title}: this data may be stale">
          <p>It was last current <span aria-live="off"><${Time} at=${since} /></span>. Tasks keep running. The console reconnects automatically.</p>
        <//>
      `}
    </div>
  `;
}
