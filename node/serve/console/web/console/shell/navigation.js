// The sidebar and the top bar.
import { connection, master, token } from "../lib/api.js";
import { html } from "../lib/html.js";
import { address, href } from "../lib/router.js";
import { session } from "../lib/session.js";
import { signOut } from "../lib/sso.js";
import { useStore } from "../lib/store.js";
import { isDark, toggleTheme } from "../lib/theme.js";
import { Icon } from "../ui/icon.js";
import { Badge, Time } from "../ui/values.js";
import { sections } from "./sections.js";
import { Search } from "./search.js";

export function Sidebar() {
  const [first] = useStore(address).route.split("/");
  const current = useStore(session);
  const groups = Object.entries(Object.groupBy(sections(), ({ group }) => group));
  return html`
    <nav class="sidebar" aria-label="Main">
      <a class="brand" href=${href("")}><img src="/console/logo.svg" alt="" width="28" height="28" />Shoal</a>
      ${groups.map(([group, items = []]) => html`
        ${group && html`<div class="sidebar-group">${group}</div>`}
        ${items.map(({ route, title, aliases }) => html`
          <a href=${href(route)} aria-current=${route === first || aliases?.includes(first) ? "page" : null}>
            <${Icon} name=${route || "overview"} />${title}
          </a>
        `)}
      `)}
      <div class="sidebar-footer">
        <a href="/runbooks">Runbooks</a><a href="/shoal/v1/openapi.json">API</a><span>v${current?.version}</span>
      </div>
    </nav>
  `;
}

/** @param {{isMenuOpen: boolean, onMenu: () => void}} props */
export function TopBar({ isMenuOpen, onMenu }) {
  const [current, state, url] = [useStore(session), useStore(connection), useStore(master)];
  const name = current?.masters.find((one) => one.url === url)?.name ?? new URL(url).host;
  const caller = [current?.caller, current?.role, current?.prefix].filter(Boolean).join(" · ");
  return html`
    <header class="top-bar">
      <button class="plain menu" aria-label="Menu" aria-expanded=${isMenuOpen} onClick=${onMenu}><${Icon} name="menu" /></button>
      <${Search} />
      <span class="grow"></span>
      <span class="muted optional">${current?.cluster && `${current.cluster} · `}${name}</span>
      <${Badge} state=${state === "live" ? "live" : "stale"} tone=${state === "live" ? "good" : "warning"} />
      <button class="plain" aria-label="Dark theme" title="Switch theme" aria-pressed=${useStore(isDark)} onClick=${toggleTheme}>
        <${Icon} name="theme" />
      </button>
      ${caller && html`<span class="optional">${caller}</span>`}
      ${current?.expires && html`<span class="muted optional">expires <${Time} at=${current.expires} /></span>`}
      ${token.value && html`<button class="small" onClick=${signOut}>Sign out</button>`}
    </header>
  `;
}
