// The tests of the console and of the OpenAPI document, on real clusters and in Chromium.
//
// Usage: node node/serve/console/tests/run.js [NAME]...
//   Runs NAME.test.js, or all test files in alphabetical order. `.ci/tools console` installs the packages.
//
//   SHOAL_BIN            the binary; by default debug/shoal in the target directory
//   CARGO_TARGET_DIR     the target directory, which has tools/console
//   SHOAL_CONSOLE_TREE   if set, the console's files come from the source tree and not from the binary
//   SHOAL_CONSOLE_PORTS  the API ports of the two clusters, separated by a comma
//   SHOAL_CONSOLE_SHOTS  a directory, which gets a screenshot of each view that axe checks
//   SHOAL_TEST_LONG      if 1, axe checks each view in both themes; otherwise the themes alternate
//   SHOAL_TASK_PORTS     the `ports` resource of the agents
//
// A test file looks like this:
//
//   import { browserTest } from "./harness/browser.js";
//
//   browserTest("a service is scaled", async ({ page, cluster, open, checkViews }) => {
//     await cluster.post("apply", { service: { scaled: { command: "sleep 600" } } });
//     await cluster.until("status/scaled", (status) => status.problems.length === 0);
//     await open("#/services/scaled");
//     await page.getByRole("button", { name: "Scale" }).click();
//     await checkViews("#/services", "#/services/scaled?tab=versions");
//   });
//
// `page` is a Playwright page, and harness/cluster.js describes `cluster`. `open` waits until a view has loaded.
// `checkViews` opens each URL and runs axe; without a URL it checks what is shown, such as a dialog.
//
// All files share one browser and one cluster, with the master `master1`, the agents `agent1` and `agent2`, and the
// site `site-1`. Use names of your own, and undo what would disturb other tests, such as a drain. Wait with
// `locator.waitFor()`, `cluster.until` or `until` of harness/wait.js, and never sleep.
//
// A test also fails on a script error, on a violation of the content security policy, on status 403 or 500 in the
// browser, and on a response that the OpenAPI document does not describe, down to the last field.
import { readdirSync } from "node:fs";
import { after } from "node:test";

import { closeBrowser } from "./harness/browser.js";
import { stopClusters } from "./harness/cluster.js";

const named = process.argv.slice(2).map((name) => `${name}.test.js`);
const all = readdirSync(import.meta.dirname).filter((file) => file.endsWith(".test.js"));

after(() => Promise.all([closeBrowser(), stopClusters()]));
// The imports of one module are evaluated in order and without a pause, so no test starts before all are defined.
const imports = (named.length > 0 ? named : all.sort()).map((file) => `import "${new URL(file, import.meta.url)}";`);
await import(`data:text/javascript,${encodeURIComponent(imports.join(""))}`);
