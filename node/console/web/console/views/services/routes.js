// The routes of services.

/** @type {Route[]} */
export const routes = [];
