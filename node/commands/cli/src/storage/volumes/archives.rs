//! `shoal volumes export` and `import`.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_portable::OpenOptionsExt as _;
use shoal_transfer::archive;
use shoal_v1::volumes::VolumeImport;

use super::{Selection, bytes, route};
use crate::list::confirm;
use crate::output::OutputForm;
use crate::response::{parse_slow, to_json};

/// One volume and one archive.
#[derive(Clone, Debug, Args)]
pub struct ArchiveFlags {
    #[command(flatten)]
    selection: Selection,
    /// The uncompressed tar archive. `-` is standard output or input.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// The path of the volume, if the service has several.
    #[arg(long)]
    path: Option<String>,
}

/// `shoal volumes export`.
#[derive(Clone, Debug, Args)]
pub struct ExportFlags {
    #[command(flatten)]
    archive: ArchiveFlags,
    /// Export this snapshot of the volume. This also works after its service was removed.
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Export a restore point: its id, a time such as 2027-01-04T12:00, or an age such as 24h.
    #[arg(long, value_name = "POINT", conflicts_with = "snapshot")]
    at: Option<String>,
}

/// What `shoal volumes export -o json` prints.
#[derive(Serialize)]
struct Exported {
    file: String,
    size_bytes: u64,
}

impl ArchiveFlags {
    fn route(&self, verb: &str, more: (&str, Option<&str>)) -> String {
        let index = self.selection.index.map(|it| it.to_string());
        let name = Some(self.selection.name.as_str());
        route(
            verb,
            &[
                ("name", name),
                ("index", index.as_deref()),
                ("path", self.path.as_deref()),
                more,
            ],
        )
    }

    fn is_piped(&self) -> bool {
        self.file == Path::new("-")
    }

    fn cannot(&self, verb: &str, error: &io::Error) -> Failure {
        let why = format!("cannot {verb} {}: {error}", self.file.display());
        Failure::new(Exit::Failed, why, "")
    }
}

fn terminal() -> Failure {
    let why = "a tar archive cannot pass through a terminal";
    Failure::new(Exit::Usage, why, "name a file, or use a pipe")
}

pub(super) fn export(
    client: &Client,
    form: OutputForm,
    flags: &ExportFlags,
) -> Result<(), Failure> {
    let ExportFlags {
        archive,
        snapshot,
        at,
    } = flags;
    let path = match at {
        None => archive.route("export", ("snapshot", snapshot.as_deref())),
        Some(at) => {
            // A master of an earlier release would ignore `at`, and export the present data. It lacks this route.
            client.get(&route(
                "restore-points",
                &[("name", Some(&archive.selection.name))],
            ))?;
            archive.route("export", ("at", Some(at)))
        }
    };
    if archive.is_piped() {
        return match io::stdout().is_terminal() {
            true => Err(terminal()),
            false => download(client, &path, io::stdout().lock()).map(drop),
        };
    }
    // An existing file may be the only backup.
    let out = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&archive.file);
    let out = out.map_err(|error| archive.cannot("create", &error))?;
    let size_bytes =
        download(client, &path, &out).inspect_err(|_| drop(fs::remove_file(&archive.file)))?;
    out.sync_all()
        .map_err(|error| archive.cannot("write", &error))?;
    let file = archive.file.display().to_string();
    let line = format!("exported {} to {file}\n", bytes(size_bytes));
    confirm(form, &to_json(&Exported { file, size_bytes }), &line)
}

/// Returns the size of the archive.
fn download(client: &Client, path: &str, out: impl Write) -> Result<u64, Failure> {
    let (mut out, mut size) = (
        Tail {
            out,
            last: Vec::new(),
        },
        0,
    );
    client.download(path, &mut out, |written| size = written)?;
    if out.flush().is_err() || !archive::is_complete(&out.last) {
        let hint = "try again; the agent's log shows the cause";
        return Err(Failure::new(
            Exit::Failed,
            "the archive is incomplete",
            hint,
        ));
    }
    Ok(size)
}

/// A writer that remembers the end of an archive.
struct Tail<W> {
    out: W,
    last: Vec<u8>,
}

impl<W: Write> Write for Tail<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.last.extend_from_slice(&bytes[..count]);
        self.last
            .drain(..self.last.len().saturating_sub(archive::TAIL_BYTES));
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Copies a local directory or file into a named volume that no task uses.
pub(crate) fn import_directory(
    client: &Client,
    volume: &str,
    directory: &Path,
) -> Result<VolumeImport, Failure> {
    upload(
        client,
        &route("import", &[("name", Some(volume))]),
        directory,
        if directory.is_file() {
            archive::pack_file
        } else {
            archive::pack
        },
    )
}

/// Streams what `pack` makes of a local directory to a route.
pub(crate) fn upload<T: serde::de::DeserializeOwned>(
    client: &Client,
    route: &str,
    directory: &Path,
    pack: impl FnOnce(&Path, io::PipeWriter) -> io::Result<()> + Send + 'static,
) -> Result<T, Failure> {
    let unreadable = |error: io::Error| {
        let why = format!("cannot read the files in {}: {error}", directory.display());
        Failure::new(
            Exit::Failed,
            why,
            "run the command as a user who can read them",
        )
    };
    let (reader, writer) = io::pipe().map_err(unreadable)?;
    let root = directory.to_owned();
    let packer = std::thread::spawn(move || pack(&root, writer));
    let sent = client.put_archive(route, reader).and_then(parse_slow);
    // After a refusal, nothing reads the pipe.
    let packed = (sent.is_ok() || packer.is_finished())
        .then(|| packer.join().expect("packing does not panic"));
    match packed {
        Some(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => Err(unreadable(error)),
        Some(_) | None => sent,
    }
}

pub(super) fn import(
    client: &Client,
    form: OutputForm,
    flags: &ArchiveFlags,
) -> Result<(), Failure> {
    let source: Box<dyn io::Read + Send> = match flags.is_piped() {
        true if io::stdin().is_terminal() => return Err(terminal()),
        true => Box::new(io::stdin()),
        false if flags.file.is_dir() => {
            return Err(flags.cannot("read", &io::ErrorKind::IsADirectory.into()));
        }
        false => Box::new(File::open(&flags.file).map_err(|error| flags.cannot("read", &error))?),
    };
    // A refusal during the upload could be lost with the connection.
    client.send(
        "PUT",
        &flags.route("import", ("dry_run", Some("true"))),
        None,
    )?;
    let done: VolumeImport =
        parse_slow(client.put_archive(&flags.route("import", ("dry_run", None)), source)?)?;
    let mut text = format!(
        "imported the archive into {} on {}\n",
        flags.selection.name, done.agent
    );
    if let Some(id) = &done.replaced {
        text += &format!("the volume's previous contents are in the trash as {id}\n");
    }
    confirm(form, &to_json(&done), &text)
}
