//! Writes the directories and the small files of a node, each file atomically.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::os::unix::fs::{fchown, lchown};
use std::path::Path;

use shoal_client::context::Context;
use shoal_host::failure::{Exit, Failure};
use shoal_pki::token::Token;
use shoal_pki::{Authority, ClusterKey, PkiError};

/// The mode of a file with a secret.
pub(crate) const PRIVATE: u32 = 0o600;
/// The mode of other files.
pub(crate) const PUBLIC: u32 = 0o644;

/// Writes a context for the masters with these API addresses, each `HOST:PORT`.
///
/// # Errors
/// The file cannot be written.
pub fn write_context(
    path: &Path,
    masters: &[String],
    authority: &Authority,
    token: Option<&Token>,
) -> Result<(), Failure> {
    let addresses = masters.iter().map(|it| format!("https://{it}")).collect();
    let context = Context::new(
        addresses,
        authority.trusted_pem(),
        token.map(Token::api_text),
    );
    match token {
        Some(_) => context.save(path),
        None => context.save_public(path),
    }
}

/// Writes the recovery key.
///
/// # Errors
/// The file cannot be written.
pub fn write_recovery_key(path: &Path, key: &ClusterKey) -> Result<(), Failure> {
    let comment = "# The recovery key of a Shoal cluster. `shoal cluster restore` needs it to decrypt a backup.";
    write(path, &format!("{comment}\n{}\n", *key.text()), PRIVATE)
}

/// Replaces a file with a new one of this mode.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    replace(path, text, mode, None).map_err(cannot("write", path))
}

/// Replaces the content of a file, and keeps its mode, its owner and a symbolic link to it.
pub(crate) fn rewrite(path: &Path, text: &str) -> Result<(), Failure> {
    let rewritten = fs::canonicalize(path).and_then(|target| {
        let old = fs::metadata(&target)?;
        replace(&target, text, old.mode(), Some((old.uid(), old.gid())))
    });
    rewritten.map_err(cannot("write", path))
}

fn replace(path: &Path, text: &str, mode: u32, owner: Option<(u32, u32)>) -> io::Result<()> {
    let temporary = path.with_added_extension("shoal-new");
    remove(&temporary)?;
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(PRIVATE);
    let mut file = options.open(&temporary)?;
    file.write_all(text.as_bytes())?;
    if let Some((user, group)) = owner {
        fchown(&file, Some(user), Some(group))?;
    }
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Creates a missing directory and its missing parents. Under any umask, the users of tasks can pass through them.
///
/// # Errors
/// A directory cannot be created.
pub fn create_directory(path: &Path, mode: u32) -> Result<(), Failure> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_directory(parent, 0o755)?;
    }
    match fs::create_dir(path) {
        Err(_) if path.is_dir() => Ok(()),
        created => created
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
            .and_then(|()| shoal_disk::sync_path(path))
            .map_err(cannot("create", path)),
    }
}

/// Gives the files that root has created in a data directory to the directory's owner, as which the node runs.
pub(crate) fn hand_over(data: &Path) -> io::Result<()> {
    let owner = fs::metadata(data)?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    let store = data.join(shoal_pki::store::DIRECTORY);
    let mut paths = vec![data.join("identity"), data.join("lock"), store.clone()];
    if !store.is_symlink() {
        for entry in fs::read_dir(&store)? {
            paths.push(entry?.path());
        }
    }
    paths.retain(|path| path.exists());
    let give = |path| lchown(path, Some(owner.uid()), Some(owner.gid()));
    paths.iter().try_for_each(give)?;
    Ok(rustix::fs::syncfs(File::open(data)?)?)
}

/// Wraps the error of an operation on a path.
pub(crate) fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure + use<> {
    let what = format!("cannot {verb} {}", path.display());
    move |error| {
        let hint = match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                "run the command as root, or choose a writable directory with --dir"
            }
            _ => "",
        };
        Failure::new(Exit::Failed, format!("{what}: {error}"), hint)
    }
}

/// Wraps an error of the trust store.
pub(crate) fn pki_failure(error: PkiError) -> Failure {
    Failure::new(Exit::Failed, error.to_string(), "")
}
