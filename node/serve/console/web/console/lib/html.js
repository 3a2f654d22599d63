// The template tag of all views. Values become text nodes or attributes, never markup.
import { h, htm } from "../vendor/preact.js";

export const html = htm.bind(/** @type {(...parts: unknown[]) => import("preact").VNode} */ (/** @type {unknown} */ (h)));
