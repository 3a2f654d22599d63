// Waits for a condition, with a deadline.
import { setTimeout } from "node:timers/promises";

/** Generous, because other tests load the machine. */
export const DEADLINE_MS = 60_000;
const POLL_MS = 100;

/** Calls `attempt` until it returns a truthy value, and returns that value. An exception counts as "not yet". */
export async function until(what, attempt) {
  const deadline = performance.now() + DEADLINE_MS;
  for (let cause; ; await setTimeout(POLL_MS)) {
    try {
      const result = await attempt();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}: ${cause?.message ?? "no error"}`);
  }
}
