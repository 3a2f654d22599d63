// The routes of services.
import { Deploy } from "./deploy.js";
import { ServiceList } from "./list.js";
import { ServicePage } from "./page.js";

/** @type {Route[]} */
export const routes = [
  { path: "services", view: ServiceList },
  { path: "services/:name", view: ServicePage },
  { path: "deploy", view: Deploy },
];
