// The routes of jobs.

/** @type {Route[]} */
export const routes = [];
