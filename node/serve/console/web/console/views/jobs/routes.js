// The routes of jobs.
import { JobPage } from "./job.js";
import { JobsPage } from "./list.js";

/** @type {Route[]} */
export const routes = [
  { path: "jobs", view: JobsPage },
  { path: "jobs/:name", view: JobPage },
];
