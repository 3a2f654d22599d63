// The colours and marks of the map. All cells of one symbol share an SVG path, so the DOM does not grow with the cluster.
import { html } from "../../lib/html.js";

/** @typedef {import("./map-layout.js").Box} Box */
/** @typedef {{title: string, fill?: string, mark?: keyof typeof MARKS, has: (agent: Api<"MapAgent">) => boolean}} MapSymbol */

/** @type {(x: number, y: number, radius: number) => string} */
const circle = (x, y, radius) => `M${x - radius} ${y}a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0`;

/** Each draws around a centre. @satisfies {Record<string, typeof circle>} */
const MARKS = {
  cross: (x, y, r) => `M${x - r} ${y - r}l${2 * r} ${2 * r}m0 ${-2 * r}l${-2 * r} ${2 * r}`,
  slash: (x, y, r) => `M${x - r} ${y + r}l${2 * r} ${-2 * r}`,
  dash: (x, y, r) => `M${x - r} ${y}h${2 * r}`,
  upright: (x, y, r) => `M${x} ${y - r}v${2 * r}`,
  down: (x, y, r) => `M${x - r} ${y - r / 2}l${r} ${r}l${r} ${-r}`,
  ring: circle,
  dot: circle,
};

/** @param {Api<"MapAgent">} agent */
const isAbsent = ({ state }) => state === "disconnected" || state === "unreachable";

/** @type {(title: string, fill: string, low: number, high: number) => MapSymbol} */
const loaded = (title, fill, low, high) => ({
  title,
  fill,
  has: (agent) => !isAbsent(agent) && Math.max(agent.cpus, agent.memory) >= low && Math.max(agent.cpus, agent.memory) <= high,
});

/** @type {MapSymbol[]} */
const STANDBYS = [
  { title: "Idle standby", mark: "ring", has: ({ idle, serving }) => Boolean(idle) && !serving },
  { title: "Serving standby", mark: "dot", has: ({ serving }) => Boolean(serving) },
];

/** @type {MapSymbol[]} */
export const BY_LOAD = [
  loaded("0%", "load-0", 0, 0),
  loaded("1–25%", "load-1", 1, 25),
  loaded("26–50%", "load-2", 26, 50),
  loaded("51–75%", "load-3", 51, 75),
  loaded("76–100%", "load-4", 76, 100),
  { title: "Not connected", fill: "bad", mark: "cross", has: isAbsent },
  { title: "Cordoned", mark: "slash", has: ({ state }) => state === "cordoned" },
  { title: "Draining", mark: "down", has: ({ state }) => state === "draining" },
  { title: "Drained", mark: "dash", has: ({ state }) => state === "drained" },
  { title: "Disk full", mark: "upright", has: ({ state }) => state === "disk_full" },
  ...STANDBYS,
];

/** @type {MapSymbol[]} */
export const BY_GOSSIP = [
  { title: "Alive", fill: "good", has: ({ gossip }) => !gossip },
  { title: "Suspect", fill: "warning", mark: "slash", has: ({ gossip }) => gossip === "suspect" },
  { title: "Failed", fill: "bad", mark: "cross", has: ({ gossip }) => gossip === "failed" },
  { title: "Left", fill: "neutral", mark: "dash", has: ({ gossip }) => gossip === "leaving" || gossip === "left" },
  { title: "Unknown", fill: "neutral", mark: "upright", has: ({ gossip }) => gossip === "unknown" },
  { title: "Gossips only in its site", fill: "load-0", has: (agent) => agent.gossip === "remote" && !isAbsent(agent) },
  { title: "Remote and not connected", fill: "neutral", mark: "cross", has: (agent) => agent.gossip === "remote" && isAbsent(agent) },
  ...STANDBYS,
];

/** @param {Box} box */
export function outline({ x, y, width, height }) {
  if (height < 20) return `M${x} ${y}h${width}v${height}h${-width}z`;
  const r = height < 40 ? 3 : 6;
  const corner = (/** @type {number} */ dx, /** @type {number} */ dy) => `a${r} ${r} 0 0 1 ${dx * r} ${dy * r}`;
  const [across, down] = [width - 2 * r, height - 2 * r];
  return `M${x + r} ${y}h${across}${corner(1, 1)}v${down}${corner(-1, 1)}h${-across}${corner(-1, -1)}v${-down}${corner(1, -1)}z`;
}

/** @param {{symbol: MapSymbol, boxes: Box[]}} props The mark of a standby is in the corner of a large cell. */
export function Shapes({ symbol: { fill, mark }, boxes }) {
  if (boxes.length === 0) return null;
  const isStandby = mark === "ring" || mark === "dot";
  const marks = mark && boxes.map(({ x, y, width, height }) => {
    const radius = Math.min(isStandby ? 4 : 7, height / (isStandby ? 5 : 4));
    const inset = isStandby && height >= 20 ? height / 4 : null;
    return MARKS[mark](x + width - (inset ?? width / 2), y + (inset ?? height / 2), radius);
  }).join("");
  return html`
    ${fill && html`<path class="map-cell ${fill}" d=${boxes.map(outline).join("")} />`}
    ${marks && html`<path class="map-halo ${mark}" d=${marks} /><path class="map-mark ${mark}" d=${marks} />`}
  `;
}
