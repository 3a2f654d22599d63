// Decorative line icons on a grid of 24.
import { html } from "../lib/html.js";

const CIRCLE = "M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0";
const PATHS = {
  overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
  services: "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5",
  jobs: `${CIRCLE}M12 7v5l3 2`,
  tasks: "M3 5h18v14H3zM7 10l3 2.5L7 15M13 15h4",
  agents: "M3 4h18v7H3zM3 13h18v7H3zM7 7.5h.1M7 16.5h.1",
  sites: "M12 21s-7-6-7-11a7 7 0 0 1 14 0c0 5-7 11-7 11zM12 9.5v1",
  lanes: "M13 3L5 14h6l-1 7 9-12h-6z",
  masters: "M10 3h4v4h-4zM3 17h4v4H3zM17 17h4v4h-4zM11 7L6 17M13 7l5 10M7 19h10",
  frameworks: "M9 3v5M15 3v5M6 8h12v4a6 6 0 0 1-12 0zM12 18v3",
  roles: `${CIRCLE}M12 3v9l7 5.5`,
  ingress: "M14 4h6v16h-6M3 12h12M11 8l4 4-4 4",
  kv: "M4 4h6v4H4zM14 10h6v4h-6zM14 17h6v4h-6zM7 8v11h7M7 12h7",
  chaos: "M9 3h6M10 3v6L4.5 19a1.3 1.3 0 0 0 1.2 2h12.6a1.3 1.3 0 0 0 1.2-2L14 9V3M7 15h10",
  audit: "M6 3h9l4 4v14H6zM9 12h7M9 16h7M9 8h3",
  secrets: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4M12 15v2",
  tokens: "M3 16a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0M11 13l9-9M16 8l3 3",
  join: `${CIRCLE}M12 8v8M8 12h8`,
  notifications: "M4 17h16l-2-3v-4a6 6 0 0 0-12 0v4zM10 20.5h4",
  search: "M4 11a7 7 0 1 0 14 0 7 7 0 1 0-14 0M16 16l5 5",
  theme: `${CIRCLE}M12 3v18M12 8l5-2M12 13l8-4M12 18l8-4`,
  menu: "M4 6h16M4 12h16M4 18h16",
  good: `${CIRCLE}M8 12.5l3 3 5-6`,
  warning: "M12 4l9.5 16h-19zM12 10v4M12 17v.1",
  bad: `${CIRCLE}M12 7.5v5.5M12 16.5v.1`,
  busy: `${CIRCLE}M12 11v5.5M12 7.5v.1`,
  neutral: `${CIRCLE}M12 11v5.5M12 7.5v.1`,
  next: "M9 6l6 6-6 6",
  close: "M6 6l12 12M18 6L6 18",
  plus: "M12 5v14M5 12h14",
  folder: "M3 6h6l2 2h10v11H3z",
  file: "M6 3h9l4 4v14H6z",
  download: "M12 4v11M7 11l5 5 5-5M5 20h14",
};

/** @param {{name: keyof typeof PATHS}} props */
export function Icon({ name }) {
  return html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
}
