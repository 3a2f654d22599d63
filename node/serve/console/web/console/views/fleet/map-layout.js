// Places the sites and agents of the map, in pixels. Cells shrink as the cluster grows.

/** @typedef {{x: number, y: number, width: number, height: number}} Box */
/** @typedef {Box & {agent: Api<"MapAgent">, site: Api<"MapSite">}} Cell */
/** @typedef {Box & {site: Api<"MapSite">}} Group */
/** @typedef {{cells: Cell[], groups: Group[], height: number, namesAgents: boolean, namesSites: boolean}} Layout */

/** The first size that has room for all agents applies. `caption` is the height of an agent's name. */
const SIZES = [
  { agents: 60, width: 72, height: 40, gap: 8, caption: 20 },
  { agents: 400, width: 22, height: 22, gap: 3, caption: 0 },
  { agents: 1500, width: 12, height: 12, gap: 2, caption: 0 },
  { agents: 4000, width: 8, height: 8, gap: 1, caption: 0 },
  { agents: Infinity, width: 5, height: 5, gap: 1, caption: 0 },
];
/** With more sites, only the tooltip names them. */
const NAMED_SITES = 60;
const NAMED_FRAME = { padding: 10, header: 26, gap: 10, minimum: 140 };

/**
 * Fills rows from left to right with one box for each site.
 * @param {Api<"MapSite">[]} sites
 * @param {number} available The width of the map.
 * @returns {Layout}
 */
export function layOut(sites, available) {
  const count = sites.reduce((sum, { agents }) => sum + agents.length, 0);
  const size = SIZES.find(({ agents }) => count <= agents) ?? SIZES[0];
  const namesSites = sites.length <= NAMED_SITES && sites.some(({ name }) => name !== null);
  const frame = namesSites ? NAMED_FRAME : { padding: size.gap, header: 0, gap: size.gap + 1, minimum: 0 };
  const [stepX, stepY] = [size.width + size.gap, size.height + size.caption + size.gap];
  const border = 2 * frame.padding - size.gap;
  const fitting = Math.max(1, Math.floor((available - border) / stepX));
  /** @type {Layout} */
  const layout = { cells: [], groups: [], height: 0, namesAgents: size.caption > 0, namesSites };
  let [x, y] = [0, 0];
  for (const site of sites) {
    const columns = Math.min(fitting, site.agents.length);
    const width = Math.max(frame.minimum, columns * stepX + border);
    const height = Math.ceil(site.agents.length / columns) * stepY + border + frame.header;
    if (x > 0 && x + width > available) [x, y] = [0, layout.height + frame.gap];
    layout.groups.push({ site, x, y, width, height });
    for (const [at, agent] of site.agents.entries()) {
      const left = x + frame.padding + (at % columns) * stepX;
      const top = y + frame.padding + frame.header + Math.floor(at / columns) * stepY;
      layout.cells.push({ agent, site, x: left, y: top, width: size.width, height: size.height });
    }
    layout.height = Math.max(layout.height, y + height);
    x += width + frame.gap;
  }
  return layout;
}

/**
 * @param {Layout} layout
 * @param {number} x
 * @param {number} y
 */
export function cellAt({ cells }, x, y) {
  return cells.find((cell) => x >= cell.x && x <= cell.x + cell.width + 1 && y >= cell.y && y <= cell.y + cell.height + 1);
}
