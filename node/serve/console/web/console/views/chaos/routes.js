// The routes of faults and experiments.
import { Chaos } from "./page.js";
import { Report } from "./report.js";

/** @type {Route[]} */
export const routes = [
  { path: "chaos", view: Chaos },
  { path: "chaos/reports/:id", view: Report },
];
