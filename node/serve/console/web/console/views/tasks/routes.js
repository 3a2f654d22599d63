// The routes of tasks.
import { TaskPage } from "./page.js";
import { TaskList } from "./table.js";

/** @type {Route[]} */
export const routes = [
  { path: "tasks", view: TaskList },
  { path: "tasks/:id", view: TaskPage },
];
