// Finds the binary, and the packages that `.ci/tools console` has installed.
import { createRequire } from "node:module";
import { resolve } from "node:path";

const target = resolve(import.meta.dirname, "../../../../..", process.env.CARGO_TARGET_DIR ?? "target");

export const binary = resolve(process.env.SHOAL_BIN ?? `${target}/debug/shoal`);
export const web = resolve(import.meta.dirname, "../../web");
export const load = createRequire(`${target}/tools/console/package.json`);
