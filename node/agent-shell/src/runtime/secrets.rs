//! Secrets that tasks have by name: files in a folder of the agent's operator. A task has those that its user may read,
//! so that whoever is allowed to run tasks as that user has them, and nobody else. The folder itself may be closed to
//! all but the agent.

use std::borrow::Cow;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, Mode, OFlags};
use shoal_api::TaskSpec;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::secret::SecretPlace;
use shoal_api::task::Demand;
use shoal_keeper::protocol::Identity;

use super::isolation::Isolation;
use super::volumes::inside;

/// Bytes of all secrets of a task together. Ours: the keeper gets them in one piece with the rest of it.
const BYTES: usize = 1024 * 1024;
/// To read a file, in the bits of its mode for everybody.
const READ: u32 = 0o4;
/// The same, to get to what is in a folder.
const SEARCH: u32 = 0o1;

/// A task with its secrets among its mounts, and those that are variables.
pub type Revealed<'a> = (Cow<'a, TaskSpec>, Vec<(String, String)>);

impl Isolation {
    /// Looks up the secrets of a task that runs as this user; as the agent's own without one.
    ///
    /// # Errors
    /// For people: which of them it cannot have, and why.
    pub fn reveal<'a>(
        &self,
        spec: &'a TaskSpec,
        owner: Option<&Identity>,
    ) -> Result<Revealed<'a>, String> {
        let (mut mounted, mut variables, mut room) = (Vec::new(), Vec::new(), BYTES);
        for secret in spec.secrets().filter(|secret| !secret.is_pull_config()) {
            let failed = |why: String| format!("its secret '{}': {why}", secret.name);
            let bytes = self.secret(&secret.name, owner, room).map_err(failed)?;
            room -= bytes.len();
            match &secret.place {
                SecretPlace::File(at) => mounted.push(Mounted {
                    at: Arc::clone(at),
                    read_only: true,
                    what: Mount::Secret(bytes.into()),
                }),
                SecretPlace::PullConfig => {}
                SecretPlace::Variable(name) => {
                    let text = String::from_utf8(shoal_host::text::to_utf8(&bytes).into()).ok();
                    let text = text.filter(|text| !text.contains('\0'));
                    let text =
                        text.ok_or_else(|| failed("is no text for a variable".to_owned()))?;
                    // Editors and `echo` end files with one.
                    let text = text
                        .strip_suffix("\r\n")
                        .or(text.strip_suffix('\n'))
                        .unwrap_or(&text);
                    variables.push((name.to_string(), text.to_owned()));
                }
            }
        }
        if mounted.is_empty() {
            return Ok((Cow::Borrowed(spec), variables));
        }
        let mut with = spec.clone();
        with.demands
            .retain(|demand| !matches!(demand, Demand::Mounts(_)));
        let all = spec.mounts().iter().cloned().chain(mounted);
        with.demands.push(Demand::Mounts(all.collect()));
        Ok((Cow::Owned(with), variables))
    }

    /// Reads the secret with the registry credentials of a task, under the same rules as its other secrets.
    ///
    /// # Errors
    /// Why the task cannot use it.
    pub fn pull_config(&self, name: &str, owner: Option<&Identity>) -> Result<Vec<u8>, String> {
        let bytes = self.secret(name, owner, BYTES);
        bytes.map_err(|why| format!("cannot load the pullConfig secret '{name}': {why}"))
    }

    /// One that has `room` bytes at most.
    fn secret(&self, name: &str, owner: Option<&Identity>, room: usize) -> Result<Vec<u8>, String> {
        let folder = self.secrets.as_ref();
        let folder = folder.ok_or("this agent has none: its operator names a secrets_dir")?;
        let name = inside(name).map_err(|error| error.to_string())?;
        let folder = fs::canonicalize(folder).map_err(|error| error.to_string())?;
        let opened = open(&folder.join(name));
        let (file, path) = opened.map_err(|error| error.to_string())?;
        if !path.starts_with(&folder) {
            return Err("it is a link that leads out of secrets_dir".to_owned());
        }
        let known = file.metadata().map_err(|error| error.to_string())?;
        if !known.is_file() {
            return Err("it is no file".to_owned());
        }
        let may_have = |owner: &Identity| {
            let mut around = path.ancestors().skip(1).take_while(|one| *one != folder);
            let finds = |one: &Path| fs::metadata(one).is_ok_and(|one| may(owner, SEARCH, &one));
            may(owner, READ, &known) && around.all(finds)
        };
        if let Some(owner) = owner.filter(|owner| !may_have(owner)) {
            let user = owner.uid;
            let why = format!("the task's user, {user} on this machine, may not read it");
            return Err(why);
        }
        let mut bytes = Vec::new();
        let read = file.take(room as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| error.to_string())?;
        match bytes.len() > room {
            true => Err(format!("a task has at most {BYTES} bytes of secrets")),
            false => Ok(bytes),
        }
    }
}

/// Opens a file and says where it is, whatever links lead there. A pipe has nobody wait for its other end.
fn open(path: &Path) -> io::Result<(File, PathBuf)> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::openat(CWD, path, flags, Mode::empty())?);
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok((file, path))
}

/// As the kernel would say it of the file or the folder alone.
fn may(user: &Identity, right: u32, file: &Metadata) -> bool {
    let is_member = user.gid == file.gid() || user.groups.contains(&file.gid());
    let bit = match (user.uid == file.uid(), is_member) {
        (true, _) => right << 6,
        (false, true) => right << 3,
        (false, false) => right,
    };
    user.uid == 0 || file.mode() & bit != 0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::FileType;

    use super::*;

    #[test]
    fn a_secret_is_for_who_may_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::create_dir(path("in")).unwrap();
        fs::write(path("in/word"), "x").unwrap();
        fs::write(path("large"), vec![0; BYTES + 1]).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", path("link")).unwrap();
        let mode = Mode::from_raw_mode(0o600);
        rustix::fs::mknodat(CWD, path("pipe"), FileType::Fifo, mode, 0).unwrap();
        let isolation = Isolation::default().knowing(Some(folder.path().to_owned()));
        let secret = |name: &str, user: Option<&Identity>| isolation.secret(name, user, BYTES);
        let known = fs::metadata(path("in/word")).unwrap();
        let user = |uid, gid| Identity {
            uid,
            gid,
            groups: Vec::new(),
        };
        let (own, other) = (user(known.uid(), 70_000), user(70_000, 70_000));
        for (name, mode, read) in [
            ("in/word", 0o400, [true, false]),
            ("in/word", 0o444, [true, true]),
            ("in", 0o700, [true, false]),
            ("in", 0o711, [true, true]),
        ] {
            fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).unwrap();
            let found = [&own, &other].map(|user| secret("in/word", Some(user)).is_ok());
            assert_eq!(found, read, "{name} {mode:o}");
        }
        for name in ["none", "large", "link", "pipe", "in", "../word", ""] {
            assert!(secret(name, None).is_err(), "{name}");
        }
        let none = Isolation::default();
        assert!(none.secret("in/word", None, BYTES).is_err());
    }
}
