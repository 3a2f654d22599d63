// The route of the coordination store.
import { Store } from "./page.js";

/** @type {Route[]} */
export const routes = [{ path: "kv", view: Store }];
