// The URL of each view: a path and a query in the fragment, such as #/services/web?tab=versions.
import { path, queryString } from "./api.js";
import { Store, useStore } from "./store.js";

function parse() {
  const [, route = "", query = ""] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { route, query: Object.fromEntries(new URLSearchParams(query)) };
}

export const address = new Store(parse());
addEventListener("hashchange", () => address.set(parse()));

/**
 * @param {string} route Percent-encoded.
 * @param {Query} [query]
 */
export const href = (route, query = {}) => `#/${route}${queryString(query)}`;

/** The URLs of objects. */
export const link = {
  /** @type {(name: string) => string} */
  project: (name) => href(path`projects/${name}`),
  /** @type {(id: string, query?: Query) => string} */
  service: (id, query) => href(path`services/${id.replace(/^\//, "")}`, query),
  /** @type {(name: string, query?: Query) => string} */
  job: (name, query) => href(path`jobs/${name}`, query),
  /** @type {(id: string, query?: Query) => string} */
  task: (id, query) => href(path`tasks/${id}`, query),
  /** @type {(nameOrId: string, query?: Query) => string} */
  agent: (nameOrId, query) => href(path`agents/${nameOrId}`, query),
  /** @type {(name: string, query?: Query) => string} */
  site: (name, query) => href(path`sites/${name}`, query),
  /** @type {(name: string) => string} Only the id of a service begins with a slash. */
  rollout: (name) => href(path`site-rollouts/${name.replace(/^\//, "")}`, { kind: name.startsWith("/") ? null : "job" }),
  /** @type {(name: string) => string} */
  secret: (name) => href(path`secrets/${name.slice(1)}`),
};

/** @param {string} url */
export function navigate(url) {
  location.hash = url;
}

/**
 * Changes parameters of the current URL without a history entry. Any change but that of `page` returns to the first page.
 * @param {Query} changed
 */
export function setQuery(changed) {
  const { route, query } = address.value;
  history.replaceState(null, "", href(route, { ...query, page: null, ...changed }));
  address.set(parse());
}

/** @returns {Record<string, string | undefined>} The parameters of the current URL. */
export function useQuery() {
  return useStore(address).query;
}

/**
 * @param {Route[]} routes
 * @param {string} route
 */
export function match(routes, route) {
  for (const { path: pattern, view } of routes) {
    const found = new RegExp(`^${pattern.replace(/:(\w+)/g, "(?<$1>[^/]+)")}/?$`).exec(route);
    if (!found) continue;
    try {
      const named = Object.entries(found.groups ?? {}).map(([name, text]) => [name, decodeURIComponent(text)]);
      return { view, props: Object.fromEntries(named) };
    } catch {
      return null;
    }
  }
  return null;
}
