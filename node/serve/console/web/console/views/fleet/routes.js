// The routes of agents, sites and rollouts across sites.
import { Agent } from "./agent.js";
import { Agents } from "./agents.js";
import { SiteRollout } from "./rollout.js";
import { SiteRollouts } from "./rollouts.js";
import { Site } from "./site.js";
import { Sites } from "./sites.js";

/** @type {Route[]} */
export const routes = [
  { path: "agents", view: Agents },
  { path: "agents/:name", view: Agent },
  { path: "sites", view: Sites },
  { path: "sites/:name", view: Site },
  { path: "site-rollouts", view: SiteRollouts },
  { path: "site-rollouts/:name", view: SiteRollout },
];
