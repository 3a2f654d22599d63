// The images that `shoal image load` has stored on agents, and the bundles of Compose projects.
import { bytes, dateTime } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useResource } from "../../lib/live.js";
import { Card } from "../../ui/layout.js";
import { Table } from "../../ui/table.js";

/** @type {Column<Api<"LoadedImage">>[]} */
const COLUMNS = [
  { title: "Image", cell: (image) => image.name },
  { title: "Id", cell: (image) => image.id.replace("sha256:", "").slice(0, 12) },
  { title: "Prefix", cell: (image) => image.prefix ?? "" },
  { title: "Size", cell: (image) => bytes(image.size_bytes) },
  { title: "Loaded", cell: (image) => dateTime(image.loaded) },
  { title: "Stored on", cell: (image) => image.agents.join(", ") },
];

/** @param {Api<"LoadedImage">} image */
const rowKey = (image) => `${image.prefix} ${image.name} ${image.id}`;

export function LoadedImages() {
  /** @type {Resource<Api<"ImageList">>} */
  const list = useResource("images");
  return list.data?.images.length ? html`
    <${Card} title="Loaded images" flush>
      <${Table} label="Loaded images" columns=${COLUMNS} rows=${list.data.images} rowKey=${rowKey} />
    <//>
  ` : null;
}
