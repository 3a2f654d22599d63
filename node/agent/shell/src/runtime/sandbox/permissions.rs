//! Closes sandboxes and persistent volumes to other users of the host.
//!
//! Each has mode 0700 and belongs to its task's user. A second user that needs it, such as another container of a pod,
//! gets an entry in the directory's POSIX ACL. The directories above are in `access`.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;
use shoal_agent::Spawn;
use shoal_api::ContainerId;
use shoal_keeper::protocol::Identity;

use super::access::{self, mode};
use super::layout::Sandboxes;
use super::volumes::{inside, terms_of};
use crate::lock::lock;
use crate::settings::isolation::SandboxAccess;

/// What a second user may do in a directory, as permission bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    Search = 0o1,
    Read = 0o5,
    Write = 0o7,
}

/// A directory that a task uses and that the agent protects.
#[derive(Debug, PartialEq, Eq)]
enum Used {
    /// Its sandbox.
    Sandbox,
    /// A volume that no other task uses at the same time.
    OwnVolume,
    /// A shared volume, or a volume of its pod.
    SharedVolume,
    /// The sandbox of its executor, which holds the directories that the pod's containers share.
    PodSandbox,
}

/// A failure, with the directory that it concerns.
#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", path.display())]
pub(crate) struct Error {
    path: PathBuf,
    error: io::Error,
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error {
        path: path.to_owned(),
        error,
    }
}

impl Sandboxes {
    /// Gives `user` access to the sandbox and the volumes of a task, and closes them to other users.
    pub(crate) fn protect(
        &self,
        spawn: &Spawn,
        user: Option<&Identity>,
        sandbox: &Path,
    ) -> Result<(), Error> {
        if spawn.assignment.spec.settings().confined {
            return self.enclose(spawn, user, sandbox);
        }
        if user.is_some() {
            access::warn_if_unreachable(&self.root);
        }
        // Root in an image often switches to a user of that image, so the directory stays readable. It is mounted
        // into the image, which bypasses its parent: closing the parent keeps the users of the host out.
        let closes_parent = user.is_none() && spawn.assignment.spec.image().is_some();
        let is_open = self.access == SandboxAccess::Everyone;
        let needs_way = is_open || user.is_some() || spawn.task.task.is_executor();
        for (path, used) in self.used_by(spawn, sandbox) {
            let is_sandbox = matches!(used, Used::Sandbox | Used::PodSandbox);
            let protect = || match used {
                _ if is_open && is_sandbox => set_mode(&path, 0o755),
                _ if is_open => Ok(()),
                Used::PodSandbox => Ok(()),
                Used::Sandbox if closes_parent => {
                    close_parent(&path).and_then(|()| set_mode(&path, 0o755))
                }
                Used::Sandbox => Ok(()),
                Used::OwnVolume | Used::SharedVolume if closes_parent => {
                    match mode(&path)? & 0o007 {
                        0 => Ok(()),
                        _ => close_parent(&path),
                    }
                }
                Used::OwnVolume | Used::SharedVolume => close(&path),
            };
            protect().map_err(at(&path))?;
            match (used, user) {
                // As in Mesos, the directory passes to a new user and its contents do not.
                (Used::OwnVolume, Some(user)) => hand_over(&path, user).map_err(at(&path))?,
                (Used::SharedVolume, Some(user)) if !is_open => {
                    admit(&path, user.uid, Grant::Write)?;
                }
                (Used::PodSandbox, Some(user)) => admit(&path, user.uid, Grant::Search)?,
                (Used::Sandbox | Used::OwnVolume | Used::SharedVolume | Used::PodSandbox, _) => {}
            }
            // A volume that was moved or restored arrives with a closed parent.
            if (needs_way || !is_sandbox) && (is_open || !closes_parent) {
                self.open_way(&path, user).map_err(at(&path))?;
            }
        }
        Ok(())
    }

    /// Closes the directories of a confined container to all users of the host, whatever `sandbox_access` says. It can
    /// leave setuid programs in them and change their modes, but cannot reach their parents.
    fn enclose(&self, spawn: &Spawn, user: Option<&Identity>, sandbox: &Path) -> Result<(), Error> {
        for (path, used) in self.used_by(spawn, sandbox) {
            close_parent(&path).map_err(at(&path))?;
            match (used, user.filter(|it| it.uid != 0)) {
                (Used::Sandbox, _) => set_mode(&path, 0o755).map_err(at(&path))?,
                (Used::OwnVolume, Some(user)) => hand_over(&path, user).map_err(at(&path))?,
                (Used::SharedVolume, Some(user)) => admit(&path, user.uid, Grant::Write)?,
                (Used::OwnVolume | Used::SharedVolume | Used::PodSandbox, _) => {}
            }
        }
        Ok(())
    }

    fn used_by(&self, spawn: &Spawn, sandbox: &Path) -> Vec<(PathBuf, Used)> {
        let task = &spawn.assignment;
        let mut used = vec![(sandbox.to_owned(), Used::Sandbox)];
        for terms in terms_of(&task.spec.resources) {
            let kind = match terms.shared {
                true => Used::SharedVolume,
                false => Used::OwnVolume,
            };
            used.extend(self.volume(terms).map(|path| (path, kind)));
        }
        used.extend(
            self.linked(&task.spec)
                .map(|it| (it.folder, Used::SharedVolume)),
        );
        let shared = task.spec.shared();
        let Some(host) = task.host().filter(|_| !shared.is_empty()) else {
            return used;
        };
        let container = ContainerId::of(task.agent, host.launch);
        used.push((self.path(task.agent, &host, container), Used::PodSandbox));
        let is_mounted = |at: PathBuf| {
            let mut paths = shared.iter().filter_map(|shared| inside(&shared.path).ok());
            paths.any(|path| path.starts_with(&at))
        };
        for terms in terms_of(&spawn.host_volumes) {
            let at = terms
                .volume()
                .and_then(|volume| inside(&volume.container_path).ok());
            if at.is_some_and(is_mounted) {
                used.extend(self.volume(terms).map(|path| (path, Used::SharedVolume)));
            }
        }
        used
    }

    /// Makes the directories above `path` searchable. If its parent was closed, the entries there are closed first.
    fn open_way(&self, path: &Path, user: Option<&Identity>) -> io::Result<()> {
        let parent = path.parent().unwrap_or(path);
        let before = mode(parent)?;
        if before & 0o001 == 0 {
            if let Some(user) = user {
                super::set_id::clear(parent, user)?;
            }
            if self.access == SandboxAccess::Owner {
                for entry in fs::read_dir(parent)? {
                    let entry = entry?;
                    if entry.file_type()?.is_dir() {
                        close(&entry.path())?;
                    }
                }
            }
            set_mode(parent, before | 0o011)?;
        }
        access::open_way(&self.root, path)
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn close_parent(path: &Path) -> io::Result<()> {
    set_mode(path.parent().unwrap_or(path), 0o700)
}

fn hand_over(path: &Path, user: &Identity) -> io::Result<()> {
    match fs::metadata(path)?.uid() == user.uid {
        true => Ok(()),
        false => chown(path, Some(user.uid), Some(user.gid)),
    }
}

/// Removes the permissions of the group and of other users. Users that were admitted keep theirs.
pub(crate) fn close(directory: &Path) -> io::Result<()> {
    let _held = lock(&EDITING);
    let mode = mode(directory)?;
    if mode & 0o077 == 0 {
        return Ok(());
    }
    let mut acl = Acl::read(directory, mode)?;
    if !acl.entries.iter().any(|entry| entry.tag == MASK) {
        return set_mode(directory, mode & !0o077);
    }
    acl.set(GROUP_OWNER, NO_ID, 0);
    acl.set(OTHER, NO_ID, 0);
    Ok(acl.write(directory)?)
}

/// Lets a second user into a closed directory.
pub(crate) fn admit(directory: &Path, uid: u32, grant: Grant) -> Result<(), Error> {
    let _held = lock(&EDITING);
    let admit = || {
        let (found, bits) = (fs::metadata(directory)?, grant as u16);
        if found.uid() == uid || found.mode() & u32::from(bits) == u32::from(bits) {
            return Ok(());
        }
        let mut acl = Acl::read(directory, found.mode())?;
        acl.set(USER, uid, bits);
        match acl.write(directory) {
            // Falls back to mode bits. Otherwise a pod with a shared directory could run only as
            // root on a file system without ACLs.
            Err(Errno::OPNOTSUPP) if grant == Grant::Search => {
                tracing::warn!(directory = %directory.display(),
                    "the file system has no POSIX ACLs: other users can read the shared directories of this pod");
                set_mode(directory, found.mode() & 0o7777 | 0o011)
            }
            Err(Errno::OPNOTSUPP) => Err(io::Error::other(
                "the task has two users, but the file system has no POSIX ACLs: enable them, use \
                 one user, or set `sandbox_access = \"everyone\"`",
            )),
            written => Ok(written?),
        }
    };
    admit().map_err(at(directory))
}

/// Whether a file in a sandbox is a hard link to another user's private file. A task can create one where
/// `fs.protected_hardlinks` is off, and the agent, which is root, must not read it on the task's behalf.
pub(super) fn is_foreign_link(file: &Metadata, sandbox_owner: u32) -> bool {
    let is_foreign = sandbox_owner != 0 && file.uid() != sandbox_owner;
    is_foreign && file.nlink() > 1 && file.mode() & 0o004 == 0
}

/// Serializes changes of ACLs: the containers of a pod are prepared in parallel.
static EDITING: Mutex<()> = Mutex::new(());

// The kernel's encoding of an ACL. Source: Linux, `include/uapi/linux/posix_acl_xattr.h`.
const ATTRIBUTE: &str = "system.posix_acl_access";
const VERSION: u32 = 2;
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const GROUP_OWNER: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
const NO_ID: u32 = u32::MAX;

/// The access ACL of a directory.
#[derive(Debug)]
struct Acl {
    entries: Vec<AclEntry>,
}

/// The kernel requires entries in this order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AclEntry {
    tag: u16,
    id: u32,
    bits: u16,
}

impl Acl {
    /// The stored ACL, or else the equivalent of `mode`.
    fn read(directory: &Path, mode: u32) -> io::Result<Acl> {
        let mut bytes = [0; 4096];
        let entries = match getxattr(directory, ATTRIBUTE, &mut bytes[..]) {
            Ok(length) => {
                let (entries, _) = bytes[..length]
                    .get(4..)
                    .unwrap_or_default()
                    .as_chunks::<8>();
                let entry = |&[t0, t1, b0, b1, id @ ..]: &[u8; 8]| AclEntry {
                    tag: u16::from_le_bytes([t0, t1]),
                    id: u32::from_le_bytes(id),
                    bits: u16::from_le_bytes([b0, b1]),
                };
                entries.iter().map(entry).collect()
            }
            Err(Errno::NODATA | Errno::OPNOTSUPP) => {
                let entry = |(tag, shift): (u16, u32)| AclEntry {
                    tag,
                    id: NO_ID,
                    bits: (mode >> shift & 0o7) as u16,
                };
                [(OWNER, 6), (GROUP_OWNER, 3), (OTHER, 0)].map(entry).into()
            }
            Err(error) => return Err(error.into()),
        };
        Ok(Acl { entries })
    }

    fn set(&mut self, tag: u16, id: u32, bits: u16) {
        self.entries
            .retain(|entry| (entry.tag, entry.id) != (tag, id));
        self.entries.push(AclEntry { tag, id, bits });
    }

    fn write(mut self, directory: &Path) -> Result<(), Errno> {
        let masked = self
            .entries
            .iter()
            .filter(|entry| matches!(entry.tag, USER | GROUP_OWNER | GROUP));
        let mask = masked.fold(0, |mask, entry| mask | entry.bits);
        self.set(MASK, NO_ID, mask);
        self.entries.sort();
        let mut bytes = VERSION.to_le_bytes().to_vec();
        for AclEntry { tag, id, bits } in self.entries {
            bytes.extend(tag.to_le_bytes());
            bytes.extend(bits.to_le_bytes());
            bytes.extend(id.to_le_bytes());
        }
        setxattr(directory, ATTRIBUTE, &bytes, XattrFlags::empty())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;
    use std::sync::Arc;

    use shoal_agent::Start;
    use shoal_api::task::Demand;
    use shoal_api::{Image, Resources};

    use super::*;
    use crate::runtime::sample;
    use crate::runtime::sandbox::volumes;

    const GID: u32 = 4000;

    /// Whether this user can list a directory. All users have the same primary group.
    fn lists(uid: u32, directory: &Path) -> bool {
        let mut ls = Command::new("ls");
        let output = ls.arg(directory).uid(uid).gid(GID).output();
        output.unwrap().status.success()
    }

    /// Launches a task with a volume, and returns its sandbox and its volume.
    fn launch(sandboxes: &Sandboxes, uid: Option<u32>, demands: Vec<Demand>) -> [PathBuf; 2] {
        let mut task = sample::assignment(None, &[]);
        let spec = Arc::make_mut(&mut task.spec);
        (spec.resources, spec.demands) = (volumes::tests::volume("data", 1), Vec::into(demands));
        let user = uid.map(|uid| Identity {
            uid,
            gid: GID,
            groups: Vec::new(),
        });
        let container = ContainerId(uid.unwrap_or(0).into());
        let sandbox = sandboxes.make(task.agent, &task.key, container).unwrap();
        chown(&sandbox, uid, Some(GID)).unwrap();
        let volume = sandboxes.volumes(&task.spec.resources).remove(0);
        sandboxes.make_volume(&volume, user.as_ref()).unwrap();
        let spawn = Spawn {
            task: task.key.clone(),
            container,
            assignment: Arc::new(task),
            holds: None,
            limits: Default::default(),
            host_volumes: Resources::new(),
            start: Start::First,
        };
        sandboxes.protect(&spawn, user.as_ref(), &sandbox).unwrap();
        [sandbox, volume]
    }

    fn home() -> Option<tempfile::TempDir> {
        let home = tempfile::tempdir_in("/tmp").unwrap();
        set_mode(home.path(), 0o755).unwrap();
        rustix::process::getuid().is_root().then_some(home)
    }

    #[test]
    fn only_the_user_of_a_task_reads_its_sandbox_and_volume() {
        let Some(home) = home() else {
            return shoal_testkit::skip("needs root");
        };
        let sandboxes = Sandboxes::new(home.path());
        let image = launch(&sandboxes, None, vec![Demand::Image(Image::named("web"))]);
        for directory in &image {
            assert_eq!(
                mode(directory).unwrap(),
                0o755,
                "users in the image read it"
            );
            assert!(!lists(4001, directory));
        }
        for directory in launch(&sandboxes, Some(4001), Vec::new()) {
            assert!(lists(4001, &directory) && !lists(4002, &directory));
        }
        assert!(!lists(4001, &image[0]), "its parent is open by now");
    }

    #[test]
    fn the_setting_opens_them() {
        let Some(home) = home() else {
            return shoal_testkit::skip("needs root");
        };
        let sandboxes = Sandboxes::new(home.path()).with_access(SandboxAccess::Everyone);
        for directory in launch(&sandboxes, Some(4001), Vec::new()) {
            assert!(lists(4002, &directory));
        }
    }

    #[test]
    fn an_admitted_user_keeps_access_when_the_directory_is_closed_again() {
        let Some(home) = home() else {
            return shoal_testkit::skip("needs root");
        };
        let directory = home.path();
        chown(directory, Some(4001), Some(GID)).unwrap();
        close(directory).unwrap();
        if admit(directory, 4003, Grant::Read).is_err() {
            return shoal_testkit::skip("needs POSIX ACLs");
        }
        admit(directory, 4002, Grant::Write).unwrap();
        set_mode(directory, 0o777).unwrap();
        close(directory).unwrap();
        let readers = [4001, 4002, 4003, 4004].map(|uid| lists(uid, directory));
        assert_eq!(readers, [true, true, true, false]);
    }

    #[test]
    fn a_hard_link_to_a_private_file_of_another_user_is_recognized() {
        let home = tempfile::tempdir().unwrap();
        let key = home.path().join("key");
        fs::write(&key, "").unwrap();
        set_mode(&key, 0o600).unwrap();
        let owner = fs::metadata(&key).unwrap().uid();
        let is_foreign =
            |sandbox_owner| is_foreign_link(&fs::metadata(&key).unwrap(), sandbox_owner);
        assert!(!is_foreign(owner + 1));
        fs::hard_link(&key, home.path().join("link")).unwrap();
        assert!(is_foreign(owner + 1) && !is_foreign(owner));
    }
}
