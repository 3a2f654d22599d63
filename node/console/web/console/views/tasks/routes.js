// The routes of tasks.

/** @type {Route[]} */
export const routes = [];
