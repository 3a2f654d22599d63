//! `shoal trash`: lists, restores and purges the volumes of removed services.

use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;
use shoal_client::client::Client;
use shoal_client::trash::{Entry, Listing, PATH, Reason, Restored, Target};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::warning::Code;

use crate::list::confirm;
use crate::output::ask;
use crate::output::{
    ColumnOf, OutputForm, calendar, optional, print_json, print_rows, print_text, printable, warn,
};
use crate::response::{parse, parse_slow, to_json};
use crate::tasks::top::size;

/// `shoal trash`.
#[derive(Clone, Debug, Subcommand)]
pub enum TrashCommand {
    /// List the volumes in the trash of all agents, oldest first.
    List(Filter),
    /// Restore an entry into the volume of a stopped instance, or into a local directory.
    Restore(RestoreFlags),
    /// Delete entries permanently.
    Purge(PurgeFlags),
}

/// Selects entries.
#[derive(Clone, Debug, Default, Args)]
pub struct Filter {
    /// Only the entries of this service or pod.
    #[arg(long)]
    service: Option<String>,
    /// Only the entries on this agent, by name or id.
    #[arg(long)]
    agent: Option<String>,
}

/// `shoal trash restore`.
#[derive(Clone, Debug, Args)]
pub struct RestoreFlags {
    /// The id from `shoal trash list`.
    entry: String,
    /// The target service or pod; the entry's by default.
    #[arg(long)]
    service: Option<String>,
    /// The index of the target instance; the entry's by default.
    #[arg(long)]
    index: Option<u32>,
    /// The container path of the target volume; the entry's by default.
    #[arg(long)]
    path: Option<String>,
    /// Copy the data into this new or empty directory on this machine instead.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["service", "index", "path"])]
    to: Option<PathBuf>,
}

/// `shoal trash purge`.
#[derive(Clone, Debug, Args)]
#[command(group(
    ArgGroup::new("selection").required(true).multiple(true).args(["entries", "service", "agent", "all"])
))]
pub struct PurgeFlags {
    /// Ids from `shoal trash list`.
    #[arg(value_name = "ENTRY", conflicts_with = "all")]
    entries: Vec<String>,
    #[command(flatten)]
    filter: Filter,
    /// Purge all entries.
    #[arg(long)]
    all: bool,
    /// Do not ask for confirmation. Entries that are named by id need none.
    #[arg(long)]
    yes: bool,
}

/// What `shoal trash purge -o json` prints.
#[derive(Serialize)]
struct Purged {
    purged: Vec<Entry>,
    unreachable: Vec<String>,
}

/// What `shoal trash restore --to -o json` prints.
#[derive(Serialize)]
struct Copied<'a> {
    entry: &'a str,
    directory: String,
}

const COLUMNS: [ColumnOf<Entry>; 9] = [
    ColumnOf {
        heading: "ID",
        cell: |row| row.id.clone(),
    },
    ColumnOf {
        heading: "SERVICE",
        cell: |row| row.service.clone(),
    },
    ColumnOf {
        heading: "INDEX",
        cell: |row| optional(row.index),
    },
    ColumnOf {
        heading: "PATH",
        cell: |row| row.path.clone(),
    },
    ColumnOf {
        heading: "AGENT",
        cell: |row| row.agent.clone(),
    },
    ColumnOf {
        heading: "SIZE",
        cell: |row| size(Some(row.size_bytes as f64)),
    },
    ColumnOf {
        heading: "REASON",
        cell: |row| match row.reason {
            Reason::Removed => "removed".to_owned(),
            Reason::Replaced if row.diverged != Some(true) => "replaced".to_owned(),
            Reason::Replaced | Reason::Diverged => "diverged".to_owned(),
        },
    },
    ColumnOf {
        heading: "DELETED",
        cell: |row| moment(row.deleted),
    },
    ColumnOf {
        heading: "EXPIRES",
        cell: |row| match row.expires {
            Entry::NEVER => "never".to_owned(),
            expires => moment(expires),
        },
    },
];

fn moment(seconds: u64) -> String {
    calendar(Some(seconds as f64)).replace(".000Z", "Z")
}

/// Runs `shoal trash`; without a subcommand it lists all entries.
///
/// # Errors
/// The API refuses, a purge is not confirmed, or the directory cannot be written.
pub fn run(
    client: &Client,
    form: OutputForm,
    command: Option<&TrashCommand>,
) -> Result<(), Failure> {
    let show = |filter| {
        let listing = list(client, filter)?;
        print_rows(form, &to_json(&listing), &listing.entries, &COLUMNS)
    };
    match command {
        None => show(&Filter::default()),
        Some(TrashCommand::List(filter)) => show(filter),
        Some(TrashCommand::Purge(flags)) => purge(client, form, flags),
        Some(TrashCommand::Restore(flags)) => match &flags.to {
            Some(directory) => copy(client, form, &flags.entry, directory),
            None => restore(client, form, flags),
        },
    }
}

fn list(client: &Client, filter: &Filter) -> Result<Listing, Failure> {
    let pairs = [("service", &filter.service), ("agent", &filter.agent)].into_iter();
    let pairs =
        pairs.filter_map(|(name, value)| Some(format!("{name}={}", encode(value.as_ref()?))));
    let query = pairs.collect::<Vec<String>>().join("&");
    let listing: Listing = parse(client.get(&format!("{PATH}?{query}"))?)?;
    if !listing.unreachable.is_empty() {
        let names = printable(&listing.unreachable.join(", "));
        warn(
            Code::Incomplete,
            format!("the trash of these agents is unreachable: {names}"),
        );
    }
    Ok(listing)
}

fn restore(client: &Client, form: OutputForm, flags: &RestoreFlags) -> Result<(), Failure> {
    let target = Target {
        service: flags.service.clone(),
        index: flags.index,
        path: flags.path.clone(),
    };
    let path = format!("{PATH}/{}/restore", encode(&flags.entry));
    let done: Restored = parse_slow(client.post(&path, &to_json(&target))?)?;
    let index = done.index.map(|index| format!(" instance {index}"));
    let is_sized = done.path != shoal_api::named::PATH;
    let volume = is_sized.then(|| format!("{} of ", printable(&done.path)));
    let mut text = format!(
        "restored {} into volume {}{}{} on {}\n",
        done.entry,
        volume.unwrap_or_default(),
        done.service,
        index.unwrap_or_default(),
        done.agent
    );
    if done.copied {
        text += "the data was copied from another agent; the entry remains in the trash\n";
    }
    if let Some(id) = &done.replaced {
        text += &format!("the volume's previous contents are in the trash as {id}\n");
    }
    confirm(form, &to_json(&done), &text)
}

/// Fills a directory from the archive of a volume.
pub type Unpack = fn(&mut dyn io::Read, &Path) -> io::Result<()>;

static UNPACK: std::sync::OnceLock<Unpack> = std::sync::OnceLock::new();

/// Replaces the default, which keeps neither owners nor extended attributes.
pub fn unpack_with(unpack: Unpack) {
    UNPACK.get_or_init(|| unpack);
}

/// Unpacks the archive of a route into a new or empty directory, and returns its absolute path.
pub(crate) fn unpack(client: &Client, route: &str, to: &Path) -> Result<String, Failure> {
    let failed = |error: io::Error| {
        let why = format!("cannot restore into {}: {error}", to.display());
        Failure::new(Exit::Failed, why, "")
    };
    let directory = to.canonicalize().or_else(|_| std::path::absolute(to));
    let directory = directory.map_err(failed)?;
    let is_empty = directory
        .read_dir()
        .is_ok_and(|mut names| names.next().is_none());
    if !is_empty && directory.symlink_metadata().is_ok() {
        let why = format!("{} exists and is not an empty directory", to.display());
        let hint = "give --to a new directory; a restore never overwrites files";
        return Err(Failure::new(Exit::Failed, why, hint));
    }
    let mut stream = client.stream(route)?;
    let unpack = *UNPACK.get_or_init(|| crate::tasks::copy::unpack_volume);
    unpack(&mut BufReader::new(&mut stream), &directory).map_err(|error| Failure {
        hint: "the copy is incomplete; empty the directory and try again".to_owned(),
        ..failed(error)
    })?;
    // The agent releases the entry before it ends the stream.
    let _ended = io::copy(&mut stream, &mut io::sink());
    Ok(directory.display().to_string())
}

fn copy(client: &Client, form: OutputForm, entry: &str, to: &Path) -> Result<(), Failure> {
    let directory = unpack(client, &format!("{PATH}/{}/archive", encode(entry)), to)?;
    let line = format!(
        "copied {entry} to {}; the entry remains in the trash\n",
        to.display()
    );
    confirm(form, &to_json(&Copied { entry, directory }), &line)
}

fn purge(client: &Client, form: OutputForm, flags: &PurgeFlags) -> Result<(), Failure> {
    let Listing {
        mut entries,
        unreachable,
    } = list(client, &flags.filter)?;
    let is_listed = |id: &&String| entries.iter().any(|entry| entry.id == **id);
    if let Some(id) = flags.entries.iter().find(|id| !is_listed(id)) {
        let why = format!("trash entry {id} was not found; nothing was purged");
        let hint = "`shoal trash list` shows the entries";
        return Err(Failure::new(Exit::NotFound, why, hint));
    }
    if !flags.entries.is_empty() {
        entries.retain(|entry| flags.entries.contains(&entry.id));
    } else if !flags.yes && !entries.is_empty() {
        let what = format!("purging {} of the trash's entries", entries.len());
        ask::need_terminal(&what, "their data is deleted permanently")?;
        ask::ask(
            &format!("Confirm {what}. This cannot be undone. Type yes: "),
            "yes",
        )?;
    }
    for entry in &entries {
        let path = format!(
            "{PATH}/{}/purge?agent={}",
            encode(&entry.id),
            encode(&entry.agent_id)
        );
        parse_slow::<Entry>(client.send("POST", &path, None)?)?;
        if form == OutputForm::Table {
            print_text(&format!(
                "purged {} of {}\n",
                entry.id,
                printable(&entry.service)
            ))?;
        }
    }
    match form {
        OutputForm::Table if entries.is_empty() => print_text("no entries to purge\n"),
        OutputForm::Table => Ok(()),
        OutputForm::Json => print_json(&to_json(&Purged {
            purged: entries,
            unreachable,
        })),
    }
}
