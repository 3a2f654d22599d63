// Requests to /shoal/v1 on the master that is currently in use.
import { Store } from "./store.js";

const TIMEOUT_MS = 30_000;
const TOKEN_KEY = "shoal.token";

/** The base URL of the master in use. */
export const master = new Store(location.origin);
/** Without a leader, reads use the master's own copy of the ledger. */
export const connection = new Store(/** @type {"live" | "leaderless" | "offline"} */ ("live"));
/** The API token. It lasts as long as the tab. */
export const token = new Store(sessionStorage.getItem(TOKEN_KEY) ?? "");
/** Counts the responses with status 401. */
export const rejections = new Store(0);

token.subscribe(() => sessionStorage.setItem(TOKEN_KEY, token.value));

/** A refused request, or with status 0 an unanswered one. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {Partial<Api<"ErrorBody">>} body
   */
  constructor(status, body) {
    super(body.error || `the request failed with status ${status}`);
    this.status = status;
    this.body = body;
  }

  /** Whether the master lacks the route. The errors of older releases have no code. */
  get isUnknownRoute() {
    return this.status === 404 && (this.body.code ?? "no_route") === "no_route";
  }

  /** @param {unknown} thrown */
  static of(thrown) {
    return thrown instanceof ApiError ? thrown : new ApiError(0, { error: String(thrown) });
  }
}

/**
 * A template tag that percent-encodes each value as one path segment.
 * @param {TemplateStringsArray} strings
 * @param {...(string | number)} values
 */
export function path(strings, ...values) {
  return String.raw({ raw: strings }, ...values.map((value) => encodeURIComponent(value)));
}

/**
 * @param {Query} query
 * @returns {string} Empty, or a question mark and the parameters.
 */
export function queryString(query) {
  const given = Object.entries(query).filter(([, value]) => (value ?? "") !== "");
  const pairs = given.flatMap(([name, values]) => [values].flat().map((value) => `${name}=${encodeURIComponent(String(value))}`));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/**
 * Sends one request, and throws an `ApiError` unless it succeeds. A `signal` replaces the timeout.
 * @param {string} route The path below /shoal/v1/.
 * @param {{method?: string, query?: Query, body?: unknown, signal?: AbortSignal, base?: string, bearer?: string}} options
 */
export async function request(route, { method = "GET", query = {}, body, signal, base = master.value, bearer = token.value } = {}) {
  const headers = new Headers();
  if (bearer) headers.set("authorization", `Bearer ${bearer}`);
  if (body !== undefined) headers.set("content-type", "application/json");
  const stale = method === "GET" && connection.value === "leaderless" ? "ok" : null;
  const response = await fetch(`${base}/shoal/v1/${route}${queryString({ stale, ...query })}`, {
    method,
    headers,
    body: JSON.stringify(body),
    signal: signal ?? AbortSignal.timeout(TIMEOUT_MS),
    cache: "no-store",
  }).catch(() => {
    const hint = method === "GET" ? "" : "The change may have been applied. Check before you retry.";
    throw new ApiError(0, { error: `${new URL(base).host} did not answer`, hint });
  });
  if (response.ok) return response;
  if (response.status === 401) rejections.set(rejections.value + 1);
  const text = await response.text();
  const isJson = response.headers.get("content-type")?.startsWith("application/json");
  throw new ApiError(response.status, isJson ? JSON.parse(text) : { error: text });
}

/**
 * @template T
 * @param {string} route
 * @param {Query} [query]
 * @returns {Promise<T>}
 */
export async function get(route, query) {
  return (await request(route, { query })).json();
}

/**
 * @template T
 * @param {string} route
 * @param {unknown} [body]
 * @param {Query} [query]
 * @returns {Promise<T>}
 */
export async function post(route, body = {}, query) {
  return (await request(route, { method: "POST", body, query })).json();
}
