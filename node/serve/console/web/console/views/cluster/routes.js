// The routes of the cluster's own views.
import { Audit } from "./audit.js";
import { Frameworks } from "./frameworks.js";
import { Lanes } from "./lanes.js";
import { Masters } from "./masters.js";
import { Roles } from "./roles.js";

/** @type {Route[]} */
export const routes = [
  { path: "masters", view: Masters },
  { path: "frameworks", view: Frameworks },
  { path: "roles", view: Roles },
  { path: "lanes", view: Lanes },
  { path: "audit", view: Audit },
];
