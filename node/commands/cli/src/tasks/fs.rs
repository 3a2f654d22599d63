//! `shoal fs`: lists, prints and downloads the files in a task's sandbox.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::tasks::{SandboxFile, SandboxFileKind, SandboxListing};

use crate::names::{self, Need};
use crate::output::{ColumnOf, OutputForm, calendar, print_rows, print_text};
use crate::response::{parse, read};
use crate::task_log::task_path;
use crate::tasks::flags::FsCommand;

/// The deepest nesting of directories that is copied. More: refused, because a task can nest them
/// without limit.
const DEPTH: usize = 64;

fn at(task: &str, what: &str, path: &str) -> String {
    let begin = task_path(task).replacen('?', &format!("/{what}?"), 1);
    format!("{begin}path={}", encode(path))
}

/// `shoal fs`.
///
/// # Errors
/// Any error of the API, or a local file cannot be written.
pub fn run(client: &Client, form: OutputForm, command: &FsCommand) -> Result<(), Failure> {
    let (FsCommand::Ls { target, .. }
    | FsCommand::Cat { target, .. }
    | FsCommand::Get { target, .. }) = command;
    names::with_task(client, target, Need::Any, |task| match command {
        FsCommand::Ls { path, .. } => list(client, form, &at(task, "files", path)),
        FsCommand::Cat { path, .. } => {
            let mut out = Output { is_closed: false };
            let printed = client.download(&at(task, "file", path), &mut out, |_| {});
            // A broken pipe, as from `head`, is not an error.
            match out.is_closed {
                true => Ok(()),
                false => printed,
            }
        }
        FsCommand::Get { path, to, .. } => {
            let own = path.rsplit('/').find(|part| !matches!(*part, "" | "."));
            let to = to.clone();
            let id = task.rsplit('/').next().unwrap_or(task);
            let to = to.unwrap_or_else(|| PathBuf::from(own.unwrap_or(id)));
            let copied = get(client, task, path, &to)?;
            print_text(&format!("{copied} copied to {}\n", to.display()))
        }
    })
}

/// Standard output, and whether its reader has closed it.
struct Output {
    is_closed: bool,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = io::stdout().write(bytes);
        let closed = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
        self.is_closed |= written.as_ref().is_err_and(closed);
        written
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

fn list(client: &Client, form: OutputForm, path: &str) -> Result<(), Failure> {
    let column = |heading, cell| ColumnOf::<SandboxFile> { heading, cell };
    let columns = [
        column("MODE", |file| file.mode.clone()),
        column("USER", |file| file.user.clone()),
        column("SIZE", |file| file.size.to_string()),
        column("MODIFIED", |file| {
            calendar(Some(file.modified as f64)).replace(".000Z", "Z")
        }),
        column("NAME", |file| file.name.clone()),
    ];
    let document = client.get(path)?;
    let listing: SandboxListing = read(&document)?;
    print_rows(form, &document, &listing.entries, &columns)
}

/// Copies a file, or a directory recursively, and returns a summary of what was copied.
fn get(client: &Client, task: &str, path: &str, to: &Path) -> Result<String, Failure> {
    let listing: SandboxListing = parse(client.get(&at(task, "files", path))?)?;
    if listing.kind != SandboxFileKind::Folder {
        let bytes = copy(client, task, path, to)?;
        return Ok(format!("{bytes} bytes"));
    }
    let mut sum = Sum::default();
    copy_folder(client, task, path, to, &listing, 0, &mut sum)?;
    let Sum { files, left_out } = sum;
    let files = format!("{files} file{}", if files == 1 { "" } else { "s" });
    Ok(match left_out {
        0 => files,
        _ => format!("{files} ({left_out} symlinks and special files skipped)"),
    })
}

#[derive(Default)]
struct Sum {
    files: usize,
    left_out: usize,
}

fn copy_folder(
    client: &Client,
    task: &str,
    path: &str,
    to: &Path,
    listing: &SandboxListing,
    depth: usize,
    sum: &mut Sum,
) -> Result<(), Failure> {
    if depth > DEPTH {
        let why = format!("directories are nested more than {DEPTH} deep at {path}");
        return Err(Failure::new(
            Exit::Failed,
            why,
            "download a subdirectory instead",
        ));
    }
    fs::create_dir(to).map_err(|error| unwritable(to, &error))?;
    for entry in &listing.entries {
        let name = &entry.name;
        if !is_name(name) {
            sum.left_out += 1;
            continue;
        }
        let (path, to) = (format!("{path}/{name}"), to.join(name));
        match entry.kind {
            SandboxFileKind::File => {
                copy(client, task, &path, &to)?;
                sum.files += 1;
            }
            SandboxFileKind::Folder => {
                let below = parse(client.get(&at(task, "files", &path))?)?;
                copy_folder(client, task, &path, &to, &below, depth + 1, sum)?;
            }
            SandboxFileKind::Link | SandboxFileKind::Other => sum.left_out += 1,
        }
    }
    Ok(())
}

/// Whether a name is a single path component. Names come from the task, and are untrusted.
fn is_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && !text.contains(['/', '\0'])
}

fn copy(client: &Client, task: &str, path: &str, to: &Path) -> Result<u64, Failure> {
    let new = OpenOptions::new().write(true).create_new(true).open(to);
    let mut file = new.map_err(|error| unwritable(to, &error))?;
    let mut bytes = 0;
    let copied = client.download(&at(task, "file", path), &mut file, |written| {
        bytes = written
    });
    if copied.is_err() {
        // Removes the incomplete file.
        let _left = fs::remove_file(to);
    }
    copied.map(|()| bytes)
}

fn unwritable(to: &Path, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::AlreadyExists => "choose another destination: `shoal fs get NAME PATH TO`",
        _ => "",
    };
    let why = format!("cannot create {}: {error}", to.display());
    Failure::new(Exit::Failed, why, hint)
}
