// Numbers, sizes and times as text.

const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });

/** @param {number} value */
export const number = (value) => NUMBER.format(value);

/**
 * @param {number} count
 * @param {string} noun
 */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number} count */
export function bytes(count) {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, count)) / 10));
  const scaled = count / 1024 ** power;
  return `${number(Number(scaled.toFixed(scaled < 100 ? 1 : 0)))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number} count */
export const mebibytes = (count) => bytes(count * 1024 * 1024);

/**
 * Such as `350 ms`, `42 s` or `3 h 20 min`.
 * @param {number} seconds
 */
export function duration(seconds) {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 10) return `${number(Number(seconds.toFixed(1)))} s`;
  const whole = Math.round(seconds);
  const parts = [Math.floor(whole / 86400), Math.floor(whole / 3600) % 24, Math.floor(whole / 60) % 60, whole % 60];
  const first = parts.findIndex((part) => part > 0);
  const named = parts.map((part, at) => (part > 0 ? `${part} ${["d", "h", "min", "s"][at]}` : ""));
  return named.slice(first, first + 2).filter(Boolean).join(" ");
}

/**
 * Such as `5 min ago` or `in 2 h`.
 * @param {number} time Seconds since 1970.
 * @param {number} now
 */
export function relative(time, now) {
  const distance = Math.round(Math.abs(now - time));
  if (distance < 2) return "now";
  const rough = duration(distance).split(" ").slice(0, 2).join(" ");
  return time < now ? `${rough} ago` : `in ${rough}`;
}

/**
 * The local date and time, such as `2030-01-31 14:05:09`.
 * @param {number} time Seconds since 1970.
 */
export const dateTime = (time) => new Date(time * 1000).toLocaleString("sv-SE");

/**
 * `TASK_RUNNING` as `running`, and `rolled_back` as `rolled back`.
 * @param {string} state
 */
export const stateName = (state) => state.replace(/^TASK_/, "").replaceAll("_", " ").toLowerCase();

/** @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * The end of an instance id, and the name of the container in a pod: `web …002a` or `web …002a/log`.
 * @param {string} task
 */
export function shortId(task) {
  const [, service, number, container] = /^(.*)\.instance-[\da-f-]*-0*([\da-f]{4,})\.([^.]+)\.\d+$/.exec(task) ?? [];
  return service ? `${service} …${number}${container === "_app" ? "" : `/${container}`}` : task;
}
