// Saves data as a file. A plain link could not send the token.
import { ApiError } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { report } from "../../ui/actions.js";
import { Icon } from "../../ui/icon.js";
import { useState } from "../../vendor/preact.js";

const REVOKE_MS = 60_000;

/** @param {{name: string, load: () => Promise<Blob>, label?: string}} props */
export function Download({ name, load, label }) {
  const [isBusy, setBusy] = useState(false);
  const save = async () => {
    setBusy(true);
    try {
      const url = URL.createObjectURL(new Blob([await load()], { type: "application/octet-stream" }));
      Object.assign(document.createElement("a"), { href: url, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(url), REVOKE_MS);
    } catch (thrown) {
      report(ApiError.of(thrown));
    }
    setBusy(false);
  };
  return html`
    <button class=${label ? "" : "plain small"} aria-label="Download ${name}" title="Download" disabled=${isBusy} onClick=${save}>
      <${Icon} name="download" />${label}
    </button>
  `;
}
