// The routes of services.
import { Deploy } from "./deploy.js";
import { ServiceList } from "./list.js";
import { ServicePage } from "./page.js";
import { ProjectPage } from "./project.js";

/** @type {Route[]} */
export const routes = [
  { path: "services", view: ServiceList },
  { path: "services/:name", view: ServicePage },
  { path: "projects/:name", view: ProjectPage },
  { path: "deploy", view: Deploy },
];
