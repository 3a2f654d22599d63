// The routes of cluster.

/** @type {Route[]} */
export const routes = [];
