// A line chart over time.
import { bytes, dateTime } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useStore } from "../lib/store.js";
import { isDark } from "../lib/theme.js";
import { useEffect, useRef } from "../vendor/preact.js";
import uPlot from "../vendor/uplot.js";

const HEIGHT = 170;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);
const COLORS = { light: ["#0b7f93", "#8a4fd3", "#c2570c", "#2f7d32"], dark: ["#3ec5d9", "#b794f6", "#f6a25b", "#6fcf77"] };

/** @typedef {{label: string, values: (number | null)[], isLimit?: boolean}} Series A limit is drawn as a dashed line. */

/** @type {(value: number | null | undefined, format: (value: number) => string) => string} */
const show = (value, format) => (typeof value === "number" ? format(value) : "–");

/** @param {ArrayLike<number | null | undefined>} values The newest sample gets a dot, as does one that no line reaches. */
function dotted(values) {
  const has = (/** @type {number} */ at) => typeof values[at] === "number";
  return Array.from(values, (_, at) => at).filter((at) => has(at) && (at === values.length - 1 || !(has(at - 1) || has(at + 1))));
}

/**
 * @param {Series[]} series
 * @param {(value: number) => string} format
 * @param {boolean} dark
 * @param {boolean} dated
 * @returns {Omit<uPlot.Options, "width">}
 */
function options(series, format, dark, dated) {
  const [text, grid] = dark ? ["#9aa8b6", "#26313d"] : ["#566472", "#e8ecf0"];
  const axis = { stroke: text, font: "11px Inter, system-ui, sans-serif", grid: { stroke: grid, width: 1 }, ticks: { show: false } };
  const clock = (/** @type {number} */ time) => new Date(time * 1000).toLocaleTimeString("sv-SE");
  const moment = (/** @type {number} */ time) => (dated ? dateTime(time).slice(5, 16) : clock(time));
  /** @type {uPlot.Series[]} */
  const lines = series.map(({ label, isLimit }, at) => {
    const color = COLORS[dark ? "dark" : "light"][at % 4];
    const style = isLimit ? { stroke: text, dash: [5, 5], width: 1 } : { stroke: color, fill: `${color}22`, width: 2 };
    /** @type {uPlot.Series.Points} */
    const newest = { size: 7, fill: color, filter: (plot, at) => (isLimit ? [] : dotted(plot.data[at])) };
    // Without a cursor, the legend shows the newest sample.
    return { label, points: newest, value: (plot, value, at, index) => show(index === null ? plot.data[at].at(-1) : value, format), ...style };
  });
  return {
    height: HEIGHT,
    cursor: { drag: { x: false }, y: false },
    series: [{ label: "Time", value: (plot, time) => show(time ?? plot.data[0].at(-1), moment) }, ...lines],
    scales: { y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.1 : 1] } },
    axes: [
      { ...axis, size: 26, space: 90, values: (_, times) => times.map(moment) },
      { ...axis, ...(format === bytes && { incrs: POWERS_OF_TWO }), size: 64, values: (_, values) => values.map(format) },
    ],
  };
}

/** @param {{label: string, times: number[], series: Series[], format: (value: number) => string, dated?: boolean}} props `dated` labels times with their day. */
export function Plot({ label, times, series, format, dated = false }) {
  const [element, plot] = [useRef(/** @type {HTMLElement | null} */ (null)), useRef(/** @type {uPlot | null} */ (null))];
  const dark = useStore(isDark);
  /** @type {uPlot.AlignedData} */
  const data = [times, ...series.map(({ values }) => values)];
  useEffect(() => {
    const target = /** @type {HTMLElement} */ (element.current);
    const made = (plot.current = new uPlot({ ...options(series, format, dark, dated), width: target.clientWidth }, data, target));
    const observer = new ResizeObserver(() => made.setSize({ width: target.clientWidth, height: HEIGHT }));
    observer.observe(target);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [dark, series.map((one) => one.label).join()]);
  useEffect(() => plot.current?.setData(data));
  return html`<div class="plot" role="img" aria-label=${label} ref=${element}></div>`;
}
