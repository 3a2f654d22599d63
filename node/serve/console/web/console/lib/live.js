// Keeps views current: follows the event stream, and moves to another master when one fails.
import { useEffect, useState } from "../vendor/preact.js";
import { ApiError, connection, get, master, queryString, request } from "./api.js";
import { can, session } from "./session.js";
import { Store } from "./store.js";

const PROBE_INTERVAL_MS = 2000;
const PROBE_TIMEOUT_MS = 4000;
/** Some changes, such as a job's new definition, have no event. */
const POLL_MS = 5000;
const REFRESH_GAP_MS = 500;
/** Offers and acknowledgements are frequent, and change nothing that a view shows. */
const EVENT_TYPES = [
  "leader_elected,quorum_changed,masters_changed,deployment,instance,run_created",
  "agent_connected,agent_disconnected,agent_unreachable,agent_room,agent_shutting_down,agent_removed,agent_gone,agent_ordered",
  "framework_subscribed,framework_disconnected,framework_removed,task_launched,task_status,task_kill_ordered",
].join(",");

const changes = new Store(0);
/** When a master last confirmed a leader, in seconds since 1970. */
export const lastCurrent = new Store(Date.now() / 1000);

/** Makes all resources load again. */
export function refresh() {
  changes.set(changes.value + 1);
}

/** Switches to the first master that knows a leader, or else to one that answers. */
async function probe() {
  const urls = new Set([master.value, location.origin, ...(session.value?.masters ?? []).map(({ url }) => url)]);
  let leaderless = "";
  for (const base of urls) {
    const status = await request("leader", { base, signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) }).then(
      (response) => response.status,
      (error) => ApiError.of(error).status,
    );
    if (status === 200) {
      lastCurrent.set(Date.now() / 1000);
      master.set(base);
      return connection.set("live");
    }
    if (status === 503) leaderless ||= base;
    if (status === 401 && base === master.value) return;
  }
  master.set(leaderless || master.value);
  connection.set(leaderless ? "leaderless" : "offline");
}

/**
 * Views load their data again on any event, so a gap in the stream loses nothing.
 * @param {AbortSignal} signal
 */
async function follow(signal) {
  const response = await request("events", { query: { type: EVENT_TYPES }, signal });
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let piece = await reader?.read(); piece && !piece.done; piece = await reader?.read()) {
    if (piece.value.includes("data:")) refresh();
  }
}

/**
 * Watches the cluster. A hidden tab closes its stream, because a browser has only six connections to each master.
 * @returns {() => void} Stops watching.
 */
export function watch() {
  /** @type {AbortController | null} */
  let stream = null;
  let [timer, isStopped] = [0, false];
  const open = () => {
    if (stream || document.hidden || isStopped || !can("GET events")) return;
    const own = (stream = new AbortController());
    const forget = () => void (stream = stream === own ? null : stream);
    follow(own.signal).then(forget, forget);
  };
  const reopen = () => {
    stream?.abort();
    stream = null;
    open();
    refresh();
  };
  const tick = async () => {
    open();
    if (!document.hidden) await probe();
    if (!isStopped) timer = window.setTimeout(tick, PROBE_INTERVAL_MS);
  };
  const subscriptions = [master.subscribe(reopen), connection.subscribe(refresh)];
  document.addEventListener("visibilitychange", reopen);
  tick();
  return () => {
    isStopped = true;
    clearTimeout(timer);
    stream?.abort();
    subscriptions.forEach((end) => end());
    document.removeEventListener("visibilitychange", reopen);
  };
}

/**
 * Loads a document, and loads it again after events and every few seconds. It spends at most a quarter of the time
 * on requests. When only the query changes, the earlier document stays until the new one arrives.
 * @template T
 * @param {string | null} route With null, nothing is loaded.
 * @param {Query} [query]
 * @param {{every?: number}} [options] `every` polls at this interval in milliseconds, and ignores events.
 * @returns {Resource<T>}
 */
export function useResource(route, query = {}, { every } = {}) {
  const [state, setState] = useState(/** @type {Resource<T> & {route?: string}} */ ({}));
  useEffect(() => {
    if (route === null) return;
    let [timer, earliest, current, isDirty, isLoading] = [0, 0, 0, false, false];
    const schedule = (/** @type {number} */ at) => {
      clearTimeout(timer);
      timer = window.setTimeout(load, at - performance.now());
    };
    const load = async () => {
      if (document.hidden && current > 0) return schedule(performance.now() + 1000);
      const [started, own] = [performance.now(), ++current];
      [isDirty, isLoading] = [false, true];
      /** @type {Resource<T>} */
      const result = await get(route, query).then(
        (data) => ({ data: /** @type {T} */ (data) }),
        (error) => ({ error: ApiError.of(error) }),
      );
      if (own !== current) return;
      const isTransient = result.error && (result.error.status === 0 || result.error.status >= 500);
      setState((old) => ({ route, data: isTransient && old.route === route ? old.data : undefined, ...result }));
      const now = performance.now();
      [isLoading, earliest] = [false, now + Math.min(POLL_MS, Math.max(REFRESH_GAP_MS, 3 * (now - started)))];
      schedule(isDirty ? earliest : now + (every ?? POLL_MS));
    };
    const changed = () => (isLoading ? (isDirty = true) : schedule(earliest));
    const subscriptions = [master.subscribe(load), ...(every ? [] : [changes.subscribe(changed)])];
    load();
    return () => {
      current += 1;
      clearTimeout(timer);
      subscriptions.forEach((end) => end());
    };
  }, [route, queryString(query), every]);
  return state.route === route ? state : {};
}
