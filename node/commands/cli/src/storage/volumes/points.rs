//! `shoal volumes restore-points` and `files`.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::volumes::{RestorePoint, RestorePointList, VolumeContents, VolumeFile};
use shoal_v1::warning::Code;

use super::snapshots::names;
use super::{Selection, bytes, route};
use crate::list::confirm;
use crate::output::page::span;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, printable, say, warn};
use crate::response::{parse_slow, to_json};

/// `shoal volumes restore-points`.
#[derive(Clone, Debug, Args)]
pub struct PointsFlags {
    /// Only those of this project, service or named volume.
    name: Option<String>,
}

/// `shoal volumes files`.
#[derive(Clone, Debug, Args)]
pub struct FilesFlags {
    #[command(flatten)]
    selection: Selection,
    /// Only this file or directory, relative to the volume.
    file: Option<String>,
    /// An id from `shoal volumes restore-points`, a time such as 2027-01-04T12:00, or an age such as 24h; the newest by default.
    #[arg(long, value_name = "POINT")]
    at: Option<String>,
    /// The path of the volume, if the service has several.
    #[arg(long)]
    path: Option<String>,
    /// Copy the files into this new or empty directory.
    #[arg(long, value_name = "DIRECTORY")]
    to: Option<PathBuf>,
}

/// What `shoal volumes files --to -o json` prints.
#[derive(Serialize)]
struct Fetched {
    point: RestorePoint,
    directory: String,
}

const POINTS: [ColumnOf<RestorePoint>; 7] = [
    ColumnOf::new("ID", |row| row.id.clone()),
    ColumnOf::new("NAME", |row| names(&row.volumes)),
    ColumnOf::new("INDEX", |row| {
        optional(row.volumes.iter().find_map(|it| it.index))
    }),
    ColumnOf::new("TAKEN", |row| calendar(Some(row.taken as f64))),
    ColumnOf::new("AGE", |row| span(row.age_seconds as f64)),
    ColumnOf::new("SIZE", |row| bytes(row.size_bytes)),
    ColumnOf::new("PLACE", |row| match row.available {
        true => row.place.clone(),
        false => format!("{} (unavailable)", row.place),
    }),
];

const FILES: [ColumnOf<VolumeFile>; 4] = [
    ColumnOf::new("KIND", |row| row.kind.clone()),
    ColumnOf::new("SIZE", |row| bytes(row.size_bytes)),
    ColumnOf::new("MODIFIED", |row| calendar(Some(row.modified as f64))),
    ColumnOf::new("PATH", |row| printable(&row.path)),
];

pub(super) fn list(client: &Client, form: OutputForm, flags: &PointsFlags) -> Result<(), Failure> {
    let path = route("restore-points", &[("name", flags.name.as_deref())]);
    let list: RestorePointList = parse_slow(client.get(&path)?)?;
    if let Some(why) = &list.incomplete {
        warn(Code::Incomplete, printable(why));
    }
    print_rows(form, &to_json(&list), &list.restore_points, &POINTS)
}

pub(super) fn files(client: &Client, form: OutputForm, flags: &FilesFlags) -> Result<(), Failure> {
    let index = flags.selection.index.map(|it| it.to_string());
    let path = |verb: &str, at: Option<&str>| {
        let query = [
            ("name", Some(flags.selection.name.as_str())),
            ("index", index.as_deref()),
            ("path", flags.path.as_deref()),
            ("file", flags.file.as_deref()),
            ("at", at),
        ];
        route(verb, &query)
    };
    let contents: VolumeContents = parse_slow(client.get(&path("contents", flags.at.as_deref()))?)?;
    let RestorePoint {
        kind, id, taken, ..
    } = &contents.point;
    let source = format!("{kind} {id} of {}", calendar(Some(*taken as f64)));
    if let Some(to) = &flags.to {
        let directory = crate::storage::trash::unpack(client, &path("export", Some(id)), to)?;
        let line = format!("copied the files of {source} to {}\n", to.display());
        let point = contents.point;
        return confirm(form, &to_json(&Fetched { point, directory }), &line);
    }
    say(source);
    if contents.truncated {
        let why = format!(
            "only {} files are listed; name a directory",
            contents.files.len()
        );
        warn(Code::Incomplete, why);
    }
    print_rows(form, &to_json(&contents), &contents.files, &FILES)
}
