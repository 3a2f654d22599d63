// The map of all agents by site. The table of agents has the same facts for keyboards and screen readers.
import { number, plural, stateName } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { link, navigate, useQuery } from "../../lib/router.js";
import { Card } from "../../ui/layout.js";
import { Filter } from "../../ui/table.js";
import { Badge } from "../../ui/values.js";
import { useLayoutEffect, useMemo, useRef, useState } from "../../vendor/preact.js";
import { cellAt, layOut } from "./map-layout.js";
import { BY_GOSSIP, BY_LOAD, Shapes, outline } from "./map-symbols.js";

/** @typedef {import("./map-layout.js").Layout} Layout */
/** @typedef {import("./map-layout.js").Cell} Cell */
/** @typedef {import("./map-symbols.js").MapSymbol} MapSymbol */

const KEY = { x: 1, y: 1, width: 14, height: 14 };
const TOOLTIP_WIDTH = 220;

/** @param {{sites: Api<"MapSite">[]}} props */
export function FleetMap({ sites }) {
  const symbols = useQuery().color === "gossip" ? BY_GOSSIP : BY_LOAD;
  const options = [["", "Colour by load"], ["gossip", "Colour by gossip state"]];
  return html`
    <${Card} title="Map" actions=${html`<${Filter} label="Colour of the map" name="color" options=${options} />`}>
      <div class="stack">
        <${Surface} sites=${sites} symbols=${symbols} />
        <${Legend} sites=${sites} symbols=${symbols} />
      </div>
    <//>
  `;
}

/** @param {{sites: Api<"MapSite">[], symbols: MapSymbol[]}} props */
function Surface({ sites, symbols }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  const [pointer, setPointer] = useState(/** @type {[number, number] | null} */ (null));
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => setWidth(contentRect.width));
    if (element.current) observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  const layout = useMemo(() => layOut(width > 0 ? sites : [], width), [sites, width]);
  const picture = useMemo(() => html`<${Picture} layout=${layout} symbols=${symbols} />`, [layout, symbols]);
  /** @type {(event: MouseEvent) => [number, number]} */
  const position = ({ clientX, clientY }) => {
    const { left = 0, top = 0 } = element.current?.getBoundingClientRect() ?? {};
    return [clientX - left, clientY - top];
  };
  const open = (/** @type {MouseEvent} */ event) => {
    const agent = cellAt(layout, ...position(event))?.agent;
    if (agent && !(event.target instanceof HTMLAnchorElement)) navigate(link.agent(agent.id ?? agent.name));
  };
  const hovered = pointer && cellAt(layout, ...pointer);
  return html`
    <div class="map ${hovered ? "pointing" : ""}" ref=${element} onClick=${open}
      onPointerMove=${(/** @type {PointerEvent} */ event) => setPointer(position(event))} onPointerLeave=${() => setPointer(null)}>
      ${picture}
      ${hovered && html`<${Tooltip} cell=${hovered} available=${width} />`}
    </div>
  `;
}

/** @param {{layout: Layout, symbols: MapSymbol[]}} props */
function Picture({ layout: { cells, groups, height, namesAgents, namesSites }, symbols }) {
  const frames = (/** @type {boolean} */ isDark) => groups.filter(({ site }) => Boolean(site.dark) === isDark).map(outline).join("");
  const size = cells[0]?.height ?? 0;
  return html`
    <svg class=${size < 10 ? "tiny" : size < 30 ? "small" : ""} height=${height} role="img" aria-label="Map of ${plural(cells.length, "agent")}. The table below lists them.">
      ${namesSites && html`<path class="map-site" d=${frames(false)} />`}
      <path class="map-site dark" d=${frames(true)} />
      ${symbols.map((symbol) => html`<${Shapes} symbol=${symbol} boxes=${cells.filter(({ agent }) => symbol.has(agent))} />`)}
    </svg>
    ${namesSites && groups.map(({ site, x, y, width }) => html`
      <div class="map-label" style=${{ left: `${x + 10}px`, top: `${y + 6}px`, width: `${width - 20}px` }}>
        ${site.name === null ? html`<span class="muted">No site</span>` : html`<a class="truncate" href=${link.site(site.name)}>${site.name}</a>`}
        ${site.dark && html`<${Badge} state="dark" />`}
      </div>
    `)}
    ${namesAgents && cells.map(({ agent, x, y, width, height: below }) => html`
      <a class="map-name truncate" href=${link.agent(agent.id ?? agent.name)}
        style=${{ left: `${x}px`, top: `${y}px`, width: `${width}px`, paddingTop: `${below}px` }}>${agent.name}</a>
    `)}
  `;
}

/** @param {{cell: Cell, available: number}} props */
function Tooltip({ cell: { agent, site, x, y, width, height }, available }) {
  const left = Math.max(0, Math.min(x, available - TOOLTIP_WIDTH));
  const standbys = [agent.idle && `${agent.idle} idle`, agent.serving && `${agent.serving} serving`].filter(Boolean);
  const rows = [
    ["Site", site.name && `${site.name}${site.dark ? " (dark)" : ""}`],
    ["State", stateName(agent.state ?? "ready")],
    ["Gossip", agent.gossip === "remote" ? "only in its site" : agent.gossip ?? "alive"],
    ["CPUs", `${agent.cpus}% allocated`],
    ["Memory", `${agent.memory}% allocated`],
    ["Standbys", standbys.join(", ")],
  ];
  return html`
    <div class="map-focus" style=${{ left: `${x}px`, top: `${y}px`, width: `${width}px`, height: `${height}px` }}></div>
    <div class="map-tooltip" role="tooltip" style=${{ left: `${left}px`, top: `${y + height + 8}px`, width: `${TOOLTIP_WIDTH}px` }}>
      <strong>${agent.name}</strong>
      <dl>${rows.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
    </div>
  `;
}

/** @param {{sites: Api<"MapSite">[], symbols: MapSymbol[]}} props Shows the whole scale, and the marks that are in use. */
function Legend({ sites, symbols }) {
  const agents = sites.flatMap((site) => site.agents);
  const counted = symbols.map((symbol) => ({ symbol, count: agents.filter(symbol.has).length }));
  const dark = sites.filter((site) => site.dark).length;
  /** @type {(shape: Children, title: string, count: number) => Children} */
  const entry = (shape, title, count) => html`
    <li><svg class="small" width="16" height="16" aria-hidden="true">${shape}</svg>${title} <strong>${number(count)}</strong></li>
  `;
  return html`
    <ul class="map-legend" aria-label="Legend">
      ${symbols === BY_LOAD && html`<li>CPUs or memory allocated:</li>`}
      ${counted.filter(({ symbol, count }) => count > 0 || (symbols === BY_LOAD && !symbol.mark)).map(({ symbol, count }) => (
        entry(html`<${Shapes} symbol=${symbol} boxes=${[KEY]} />`, symbol.title, count)
      ))}
      ${dark > 0 && entry(html`<path class="map-site dark" d=${outline(KEY)} />`, "Dark site", dark)}
    </ul>
  `;
}
