// The texts that the editor starts with.
import { session } from "../../lib/session.js";

/** @param {string} [kind] `job`, `lane`, or else a service. */
export function exampleOf(kind) {
  const prefix = session.value?.prefix?.replace(/^\//, "");
  /** @type {(name: string, separator: string) => string} */
  const key = (name, separator) => (prefix ? JSON.stringify(prefix.replaceAll("/", separator) + separator + name) : name);
  if (kind === "lane") return `[lane.${key("example", "_")}]\nslots = 2\ncpus = 0.1\nmemory = "64MiB"\n`;
  if (kind === "job") return `[job.${key("example", "_")}]\ncommand = "date"\n# A cron expression.\nschedule = "0 3 * * *"\ntimeout = "30m"\n`;
  return `[service.${key("example", "_")}]
command = "python3 -m http.server $PORT_HTTP"
# To run it in a container, name an image.
# image = "python:3.13-slim"
instances = 2
cpus = 0.1
memory = "64MiB"

# Each instance gets a free port in $PORT_HTTP.
# { publish = 8080 } also opens it on every agent.
ports.http = {}

# An unhealthy update is rolled back.
health = { http = "/", interval = "2s" }

# env = { MODE = "prod" }
# constraints = ["spread hostname"]
# update = { canaries = [1] }
`;
}
