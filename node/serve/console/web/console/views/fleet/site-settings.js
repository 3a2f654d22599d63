// The settings of one site.
import { bytes } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { Card } from "../../ui/layout.js";
import { Facts } from "../../ui/values.js";

/** @param {Api<"SiteSettings">} settings */
export function SiteSettings({ update_window: period, bandwidth_bytes_per_second: bandwidth, local_tokens: tokens }) {
  const items = [
    ["Update window", period ?? "Any time"],
    ["Bandwidth limit", bandwidth ? `${bytes(bandwidth)}/s` : "None"],
    ["Local actions", tokens ? "Root and API tokens" : "Root only"],
  ];
  return html`<${Card} title="Settings"><${Facts} items=${items} /><//>`;
}
