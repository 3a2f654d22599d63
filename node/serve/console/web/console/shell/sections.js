// The top-level views.
import { can } from "../lib/session.js";

/** @type {{group: string, route: string, title: string, needs: string, aliases?: string[]}[]} */
const SECTIONS = [
  { group: "", route: "", title: "Overview", needs: "GET overview" },
  { group: "Workloads", route: "services", title: "Services", needs: "GET services", aliases: ["deploy", "projects"] },
  { group: "Workloads", route: "jobs", title: "Jobs", needs: "GET jobs" },
  { group: "Workloads", route: "tasks", title: "Tasks", needs: "GET tasks" },
  { group: "Workloads", route: "lanes", title: "Lanes", needs: "GET lanes" },
  { group: "Workloads", route: "secrets", title: "Secrets", needs: "GET secrets" },
  { group: "Fleet", route: "agents", title: "Agents", needs: "GET agents" },
  { group: "Fleet", route: "sites", title: "Sites", needs: "GET sites", aliases: ["site-rollouts"] },
  { group: "Fleet", route: "join", title: "Add a machine", needs: "GET cluster/join-tokens" },
  { group: "Cluster", route: "masters", title: "Masters", needs: "GET quorum" },
  { group: "Cluster", route: "ingress", title: "Ingress", needs: "GET ingress" },
  { group: "Cluster", route: "frameworks", title: "Frameworks", needs: "GET frameworks" },
  { group: "Cluster", route: "roles", title: "Roles and quotas", needs: "GET roles" },
  { group: "Cluster", route: "kv", title: "Key-value store", needs: "GET kv" },
  { group: "Cluster", route: "chaos", title: "Chaos", needs: "GET chaos/faults" },
  { group: "Cluster", route: "notifications", title: "Notifications", needs: "GET channels" },
  { group: "Cluster", route: "tokens", title: "API tokens", needs: "GET tokens" },
  { group: "Cluster", route: "audit", title: "Audit log", needs: "GET audit" },
];

/** Those that the caller may open. */
export const sections = () => SECTIONS.filter(({ needs }) => can(needs));
