// The types that all modules of the console use. `.ci/lint` generates "shoal-api" from docs/openapi.json.
import type { components } from "shoal-api";

declare global {
  /** A schema of the OpenAPI document. */
  type Api<Name extends keyof components["schemas"]> = components["schemas"][Name];
  type Children = import("preact").ComponentChildren;
  /** Query parameters. Those that are null, undefined or empty are left out. */
  type Query = Record<string, string | string[] | number | boolean | null | undefined>;
  type Tone = "good" | "busy" | "warning" | "bad" | "neutral";

  /** The result of `useResource`. `data` stays after an error, unless the object is gone. */
  interface Resource<T> {
    data?: T;
    error?: import("./lib/api.js").ApiError;
  }

  /** A POST that has a dry run. `route` is the path below /shoal/v1/. */
  interface Change {
    route: string;
    body?: object;
    query?: Query;
  }

  /** A segment `:name` of `path` becomes the property `name` of `view`. */
  interface Route {
    path: string;
    view(props: Record<string, string>): Children;
  }

  interface Column<Row> {
    title: Children;
    cell(row: Row): Children;
    /** `number` aligns right, `wide` takes the spare width, and `optional` is hidden on narrow screens. */
    class?: string;
  }
}
