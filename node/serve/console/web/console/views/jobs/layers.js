// Lays out a dependency graph from left to right, with one workflow below the other.

export const NODE = { width: 184, height: 50 };
const COLUMN = NODE.width + 56;
const ROW = NODE.height + 16;
/** The room for an edge that passes through a column. */
const RELAY = 18;
const WORKFLOW_GAP = 16;

/** @typedef {Api<"JobInfo">} Job */
/** @typedef {{job?: Job, from: Slot[], x: number, y: number}} Slot A job, or without one a point of a long edge. `y` is its middle. */

/**
 * The connected components.
 * @param {Job[]} jobs
 * @param {(job: Job) => Job[]} parentsOf
 */
function workflows(jobs, parentsOf) {
  const group = new Map(jobs.map((job) => [job, [job]]));
  for (const job of jobs) {
    for (const parent of parentsOf(job)) {
      const [own = [], other = []] = [group.get(job), group.get(parent)];
      if (own === other) continue;
      other.push(...own);
      own.forEach((member) => group.set(member, other));
    }
  }
  return [...new Set(group.values())];
}

/**
 * Puts each job one column after its last parent, and leads longer edges through the columns between.
 * @param {Job[]} jobs
 * @param {(job: Job) => Job[]} parentsOf
 */
function columnsOf(jobs, parentsOf) {
  /** @type {Slot[][]} */
  const columns = [];
  /** @type {Map<Job, {column: number, slots: Slot[]}>} The slot of each job, then those of its outgoing edge. */
  const placed = new Map();
  /** @type {(column: number, from: Slot[], job?: Job) => Slot} */
  const add = (column, from, job) => {
    const slot = { job, from, x: column * COLUMN, y: 0 };
    (columns[column] ??= []).push(slot);
    return slot;
  };
  /** @type {(job: Job) => {column: number, slots: Slot[]}} */
  const place = (job) => {
    const known = placed.get(job);
    if (known) return known;
    const parents = parentsOf(job).map(place);
    const column = Math.max(0, ...parents.map((parent) => parent.column + 1));
    const from = parents.map(({ column: first, slots }) => {
      while (first + slots.length < column) slots.push(add(first + slots.length, slots.slice(-1)));
      return slots[column - first - 1];
    });
    const own = { column, slots: [add(column, from, job)] };
    placed.set(job, own);
    return own;
  };
  jobs.forEach(place);
  return columns;
}

/** @param {Job[]} jobs */
export function layOut(jobs) {
  const byName = new Map(jobs.map((job) => [job.name, job]));
  const parentsOf = (/** @type {Job} */ job) => job.parents.flatMap((name) => byName.get(name) ?? []);
  const room = (/** @type {Slot} */ slot) => (slot.job ? ROW : RELAY);
  const heightOf = (/** @type {Slot[]} */ column) => column.reduce((sum, slot) => sum + room(slot), 0);
  // Sorting by the mean height of the predecessors avoids most crossings.
  const pull = (/** @type {Slot} */ { from }) => from.reduce((sum, { y }) => sum + y / from.length, 0);
  /** @type {Slot[]} */
  const slots = [];
  let [top, width] = [0, 0];
  for (const workflow of workflows(jobs, parentsOf)) {
    const columns = columnsOf(workflow, parentsOf);
    const height = Math.max(...columns.map(heightOf));
    for (const column of columns) {
      let y = top + (height - heightOf(column)) / 2;
      for (const slot of column.sort((a, b) => pull(a) - pull(b))) {
        slot.y = y + room(slot) / 2;
        y += room(slot);
        slots.push(slot);
      }
    }
    top += height + WORKFLOW_GAP;
    width = Math.max(width, (columns.length - 1) * COLUMN + NODE.width);
  }
  return { slots, width, height: top - WORKFLOW_GAP };
}
