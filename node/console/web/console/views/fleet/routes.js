// The routes of fleet.

/** @type {Route[]} */
export const routes = [];
