//! `shoal volumes snapshot`, `snapshots` and `delete-snapshot`.

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::volumes::{SnapshotVolume, VolumeSnapshot, VolumeSnapshotList};

use super::{NameFilter, Selection, bytes, route};
use crate::list::confirm;
use crate::output::page::span;
use crate::output::{ColumnOf, OutputForm, optional, print_rows};
use crate::response::{parse, parse_slow, to_json};

/// `shoal volumes delete-snapshot`.
#[derive(Clone, Debug, Args)]
pub struct DeleteFlags {
    /// The id from `shoal volumes snapshots`.
    snapshot: String,
    /// Delete it even if it is the only copy. An instance that waits for a restore then starts empty.
    #[arg(long)]
    discard_data: bool,
}

const COLUMNS: [ColumnOf<VolumeSnapshot>; 7] = [
    ColumnOf::new("ID", |row| row.id.clone()),
    ColumnOf::new("NAME", |row| names(&row.volumes)),
    ColumnOf::new("INDEX", |row| {
        optional(row.volumes.iter().find_map(|it| it.index))
    }),
    ColumnOf::new("AGE", |row| span(row.age_seconds as f64)),
    ColumnOf::new("SIZE", |row| bytes(row.size_bytes)),
    ColumnOf::new("FROZEN", |row| format!("{}ms", row.frozen_ms)),
    ColumnOf::new("AGENT", |row| match row.available {
        true => row.agent.clone(),
        false => format!("{} (unavailable)", row.agent),
    }),
];

pub(super) fn names(volumes: &[SnapshotVolume]) -> String {
    let mut names = Vec::from_iter(volumes.iter().map(|it| it.name.as_str()));
    names.dedup();
    names.join(",")
}

pub(super) fn list(client: &Client, form: OutputForm, filter: &NameFilter) -> Result<(), Failure> {
    let path = route("snapshots", &[("name", filter.name.as_deref())]);
    let list: VolumeSnapshotList = crate::local::either(
        client,
        || parse(client.get(&path)?),
        || crate::local::snapshots(client, filter.name.as_deref()),
    )?;
    print_rows(form, &to_json(&list), &list.snapshots, &COLUMNS)
}

pub(super) fn take(
    client: &Client,
    form: OutputForm,
    selection: &Selection,
) -> Result<(), Failure> {
    let taken = client.post(&route("snapshot", &[]), &to_json(&selection.selector()))?;
    let list: VolumeSnapshotList = parse_slow(taken)?;
    let lines = list.snapshots.iter().map(|it| {
        let (names, size) = (names(&it.volumes), bytes(it.size_bytes));
        format!(
            "snapshot {} of {names} ({size}) is stored on {}; frozen for {}ms\n",
            it.id, it.agent, it.frozen_ms
        )
    });
    confirm(form, &to_json(&list), &String::from_iter(lines))
}

pub(super) fn delete(
    client: &Client,
    form: OutputForm,
    flags: &DeleteFlags,
) -> Result<(), Failure> {
    let query = [("discard_data", flags.discard_data.then_some("true"))];
    let path = route(&format!("snapshots/{}", encode(&flags.snapshot)), &query);
    let line = format!("deleted snapshot {}\n", flags.snapshot);
    confirm(form, &client.send("DELETE", &path, None)?, &line)
}
