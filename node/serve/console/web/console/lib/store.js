// A value that components and other modules can watch.
import { useLayoutEffect, useState } from "../vendor/preact.js";

/** @template T */
export class Store {
  /** @type {Set<() => void>} */
  #listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of [...this.#listeners]) listener();
  }

  /**
   * @param {() => void} listener
   * @returns {() => void} Ends the subscription.
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}

/**
 * The store's value. The component renders again when it changes.
 * @template T
 * @param {Store<T>} store
 */
export function useStore(store) {
  const [, setRendered] = useState(store.value);
  useLayoutEffect(() => {
    const update = () => setRendered(() => store.value);
    update();
    return store.subscribe(update);
  }, [store]);
  return store.value;
}
