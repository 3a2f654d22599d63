// The signed-in caller and its permissions.
import { Store } from "./store.js";

export const session = new Store(/** @type {Api<"Session"> | null} */ (null));

/**
 * Whether the caller may use an operation.
 * @param {string} operation A method and a route, such as `POST agents/{agent}/drain`.
 */
export function can(operation) {
  return session.value?.allowed.includes(operation) ?? false;
}
