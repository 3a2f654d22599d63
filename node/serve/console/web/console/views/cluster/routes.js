// The routes of the cluster's own views.
import { Audit } from "./audit.js";
import { Frameworks } from "./frameworks.js";
import { Ingress } from "./ingress.js";
import { Lanes } from "./lanes.js";
import { Masters } from "./masters.js";
import { Roles } from "./roles.js";

/** @type {Route[]} */
export const routes = [
  { path: "masters", view: Masters },
  { path: "frameworks", view: Frameworks },
  { path: "roles", view: Roles },
  { path: "ingress", view: Ingress },
  { path: "lanes", view: Lanes },
  { path: "audit", view: Audit },
];
