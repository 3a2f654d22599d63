//! Mounts a container's root file system, adds its mounts and devices, and calls `pivot_root`.
//!
//! The child does this in its own mount namespace, with system calls only. The image is not trusted: its symlinks
//! resolve inside the root, and it is mounted `nodev` and, under `no_new_privs`, `nosuid`.

use std::ffi::{CStr, CString, NulError};
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use rustix::fs::{
    AtFlags, Dev, FileType, Gid, Mode, OFlags, ResolveFlags, StatVfsMountFlags, Uid, major, minor,
};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MountFlags, MoveMountFlags, UnmountFlags};
use shoal_file_tree::resolve::{find, openat2};

use crate::protocol::{self, Confinement, Part};
use crate::runtime::overlay;
use crate::sys::descriptors;
use crate::sys::mount::{
    self, CLONE, NODEV, NOSUID, READ_ONLY, attach, attach_restricted, make_slave, new_mount,
    remount,
};

/// The subdirectory that becomes `/`.
const ROOTFS: &CStr = c"root";
/// Mounted over a masked file.
const DEV_NULL: &CStr = c"/dev/null";
/// The major and minor numbers of OCI's default devices: `null`, `zero`, `full`, `random`, `urandom` and `tty`. Source:
/// the kernel's `devices.txt`.
const DEFAULT_DEVICES: [(u32, u32); 6] = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0)];

/// A [`protocol::Root`], converted to system call arguments.
#[derive(Debug)]
pub(crate) struct Root {
    directory: CString,
    /// The overlay's options with and without `volatile` (Linux 5.10); none if the layers were copied.
    options: Option<[CString; 2]>,
    /// The overlay, if it was mounted in advance.
    overlay: Option<OwnedFd>,
    /// Whether its files are mounted `nosuid`, which disables file capabilities.
    is_nosuid: bool,
    /// Whether its changes must survive a power cut.
    is_kept: bool,
    owner: (Uid, Gid),
    parts: Vec<PreparedPart>,
    /// See [`descriptors::bound`].
    pub descriptor_bound: Option<i32>,
}

#[derive(Debug)]
struct PreparedPart {
    target: Target,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Bind {
        source: CString,
        is_folder: bool,
        read_only: bool,
        /// Set for a default device at its usual path.
        device: Option<Dev>,
    },
    System {
        kind: CString,
        options: Vec<(CString, CString)>,
        flags: MountAttrFlags,
    },
    Link(CString),
    Directory(Mode),
    ReadOnlyPath,
    MaskedPath,
    Cgroup(CString),
    Device(u32, Dev, (Uid, Gid)),
    Hostname(String),
    ReadOnly(Vec<Target>),
    Confined,
    /// The keeper has joined it before the child starts.
    PidNamespace,
}

/// A path inside the root. For each component, it holds the path up to that component, and its name.
#[derive(Debug)]
struct Target(Vec<(CString, CString)>);

impl Target {
    fn new(path: &str) -> Result<Target, NulError> {
        let mut prefix = String::new();
        let mut steps = Vec::new();
        for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
            if !prefix.is_empty() {
                prefix.push('/');
            }
            prefix.push_str(name);
            steps.push((CString::new(prefix.as_str())?, CString::new(name)?));
        }
        Ok(Target(steps))
    }

    fn find(&self, root: &OwnedFd) -> Result<OwnedFd, Errno> {
        let whole = self.0.last().ok_or(Errno::INVAL)?;
        open(root, &whole.0)
    }

    /// Opens the path, and creates its missing components.
    fn create(&self, root: &OwnedFd, is_folder: bool, owner: (Uid, Gid)) -> Result<OwnedFd, Errno> {
        match self.0.last().map(|(whole, _)| open(root, whole)) {
            Some(Err(Errno::NOENT)) | None => {}
            Some(found) => return found,
        }
        let mut directory = open(root, c".")?;
        for (at, (prefix, name)) in self.0.iter().enumerate() {
            let is_folder = is_folder || at + 1 < self.0.len();
            directory = match open(root, prefix) {
                Err(Errno::NOENT) => {
                    create(&directory, name, is_folder, owner)?;
                    open(root, prefix)?
                }
                found => found?,
            };
        }
        Ok(directory)
    }

    /// Creates a character device. Fails if the path exists or its mount is `nodev`.
    fn create_device(&self, root: &OwnedFd, device: Dev) -> Result<(), Errno> {
        let (directory, name) = self.parent(root)?;
        let flags = rustix::fs::fstatvfs(&directory)?.f_flag;
        if flags.contains(StatVfsMountFlags::NODEV) {
            return Err(Errno::PERM);
        }
        let umask = rustix::process::umask(Mode::empty());
        let (kind, mode) = (FileType::CharacterDevice, Mode::from_raw_mode(0o666));
        let made = rustix::fs::mknodat(directory, name, kind, mode, device);
        rustix::process::umask(umask);
        made
    }

    fn replace_with_device(
        &self,
        root: &OwnedFd,
        mode: u32,
        number: Dev,
        (uid, gid): (Uid, Gid),
    ) -> Result<(), Errno> {
        let (directory, name) = self.parent(root)?;
        let (kind, mode) = (FileType::from_raw_mode(mode), Mode::from_raw_mode(mode));
        rustix::fs::unlinkat(&directory, name, AtFlags::empty())?;
        rustix::fs::mknodat(&directory, name, kind, mode, number)?;
        rustix::fs::chmodat(&directory, name, mode, AtFlags::empty())?;
        rustix::fs::chownat(
            &directory,
            name,
            Some(uid),
            Some(gid),
            AtFlags::SYMLINK_NOFOLLOW,
        )
    }

    /// Opens the parent directory, and returns it with the last component.
    fn parent(&self, root: &OwnedFd) -> Result<(OwnedFd, &CStr), Errno> {
        let (last, before) = self.0.split_last().ok_or(Errno::INVAL)?;
        let directory = match before.last() {
            Some((prefix, _)) => open(root, prefix)?,
            None => open(root, c".")?,
        };
        Ok((directory, last.1.as_c_str()))
    }
}

/// Opens a path whose symlinks resolve inside `root`.
fn open(root: &OwnedFd, path: &CStr) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    openat2(root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT)
}

/// Creates a directory or an empty file. It replaces a dangling symlink.
fn create(
    directory: &OwnedFd,
    name: &CStr,
    is_folder: bool,
    (uid, gid): (Uid, Gid),
) -> Result<(), Errno> {
    let new = || match is_folder {
        true => rustix::fs::mkdirat(directory, name, Mode::from_raw_mode(0o755)),
        false => {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            rustix::fs::openat(directory, name, flags, Mode::from_raw_mode(0o644)).map(drop)
        }
    };
    // On an NFS export, no existing entry is replaced, and the server chooses the owner.
    if rustix::fs::fstatfs(directory)?.f_type == rustix::fs::NFS_SUPER_MAGIC {
        return new();
    }
    match new() {
        Err(Errno::EXIST) => {
            rustix::fs::unlinkat(directory, name, AtFlags::empty())?;
            new()?;
        }
        made => made?,
    }
    let flags = AtFlags::SYMLINK_NOFOLLOW;
    rustix::fs::chownat(directory, name, Some(uid), Some(gid), flags)
}

impl Root {
    /// # Errors
    /// A path has a NUL byte.
    pub fn new(root: &protocol::Root, confinement: &Confinement) -> Result<Root, NulError> {
        // Without `volatile`, the unmount syncs the whole disk and delays the task's exit, for changes that are
        // discarded anyway.
        let options = format!(
            "lowerdir={},upperdir=changes,workdir=work",
            overlay::lower(root.layers)
        );
        let is_kept = Path::new(&root.folder).join(protocol::KEPT_ROOT).exists();
        Ok(Root {
            is_kept,
            directory: CString::new(root.folder.as_str())?,
            options: match root.layers {
                0 => None,
                _ => Some([
                    CString::new(format!("{options},volatile"))?,
                    CString::new(options)?,
                ]),
            },
            overlay: None,
            descriptor_bound: descriptors::bound(),
            is_nosuid: confinement.no_new_privileges,
            owner: (Uid::from_raw(root.owner), Gid::from_raw(root.owner)),
            parts: root.parts.iter().map(prepare).collect::<Result<_, _>>()?,
        })
    }

    /// Uses an overlay that was mounted in advance, if its options fit.
    pub fn with_overlay(self, overlay: Option<OwnedFd>) -> Root {
        // An overlay that was mounted in advance is always `nosuid` and `volatile`.
        let overlay = overlay.filter(|_| self.is_nosuid && !self.is_kept);
        Root { overlay, ..self }
    }

    /// Mounts the root and pivots into it. The process must have its own mount namespace.
    pub fn enter(&self) -> Result<(), Errno> {
        make_slave()?;
        // The task's user must be able to read the mount points.
        let umask = rustix::process::umask(Mode::from_raw_mode(0o022));
        let directory = find(&self.directory)?;
        rustix::process::fchdir(&directory)?;
        let from_descriptor = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        if let Some(overlay) = &self.overlay {
            rustix::mount::move_mount(overlay, c"", &directory, ROOTFS, from_descriptor)?;
        } else if let Some([volatile, durable]) = &self.options {
            // The layers have relative paths, because absolute ones could exceed the length of an option.
            let mut flags = MountFlags::NODEV;
            flags.set(MountFlags::NOSUID, self.is_nosuid);
            let mount = |options: &CStr| {
                rustix::mount::mount(c"overlay", ROOTFS, c"overlay", flags, options)
            };
            match mount(if self.is_kept { durable } else { volatile }) {
                Err(Errno::INVAL) => mount(durable)?,
                mounted => mounted?,
            }
        } else {
            let files = rustix::mount::open_tree(&directory, ROOTFS, CLONE)?;
            let nosuid = if self.is_nosuid { NOSUID } else { 0 };
            attach_restricted(&files, &open(&directory, ROOTFS)?, nosuid | NODEV)?;
        }
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = rustix::fs::openat(&directory, ROOTFS, flags, Mode::empty())?;
        (self.parts.iter()).try_for_each(|part| part.set_up(&root, self.owner))?;
        // This stacks the old root on the new one, and then detaches it. Source: pivot_root(2).
        rustix::process::fchdir(&root)?;
        rustix::process::pivot_root(c".", c".")?;
        rustix::mount::unmount(c".", UnmountFlags::DETACH)?;
        if self
            .parts
            .iter()
            .any(|it| matches!(it.action, Action::Confined))
        {
            descriptors::reopen_null()?;
        }
        rustix::process::umask(umask);
        rustix::process::chdir(c"/")
    }
}

fn prepare(part: &Part) -> Result<PreparedPart, NulError> {
    let text = |text: &String| CString::new(text.as_str());
    let (target, action) = match part {
        Part::Bind {
            source,
            target,
            is_folder,
            read_only,
        } => {
            // `mknod` replaces the bind mount of a default device only at its usual path. At another path, the
            // device node could land in a host directory and outlive the task.
            let is_usual = !read_only && source.strip_prefix('/') == Some(target.as_str());
            let action = Action::Bind {
                source: text(source)?,
                is_folder: *is_folder,
                read_only: *read_only,
                device: is_usual.then(|| default_device(source)).flatten(),
            };
            (target, action)
        }
        Part::System {
            kind,
            target,
            options,
            flags,
        } => {
            let options = options.iter();
            let options =
                options.map(|(name, value)| Ok::<_, NulError>((text(name)?, text(value)?)));
            let action = Action::System {
                kind: text(kind)?,
                options: options.collect::<Result<_, _>>()?,
                flags: MountAttrFlags::from_bits_retain(*flags),
            };
            (target, action)
        }
        Part::Link { path, to } => (path, Action::Link(text(to)?)),
        Part::Folder { path, mode } => (path, Action::Directory(Mode::from_raw_mode(*mode))),
        Part::Fixed { path } => (path, Action::ReadOnlyPath),
        Part::Hidden { path } => (path, Action::MaskedPath),
        Part::Device {
            path,
            mode,
            number,
            owner,
        } => {
            let owner = (Uid::from_raw(owner.0), Gid::from_raw(owner.1));
            (path, Action::Device(*mode, *number, owner))
        }
        Part::Confined { .. } => (&String::new(), Action::Confined),
        Part::PidNamespace(_) => (&String::new(), Action::PidNamespace),
        Part::Hostname(name) => (&String::new(), Action::Hostname(name.clone())),
        Part::ReadOnly { except } => {
            let except: Result<_, _> = except.iter().map(|path| Target::new(path)).collect();
            (&String::new(), Action::ReadOnly(except?))
        }
        Part::Cgroup { source } => (
            &protocol::CGROUP_MOUNT.to_owned(),
            Action::Cgroup(text(source)?),
        ),
    };
    let target = Target::new(target)?;
    Ok(PreparedPart { target, action })
}

/// The device number of a host path, if it is a default device.
fn default_device(path: &str) -> Option<Dev> {
    let found = fs::metadata(path).ok()?;
    let number = found.rdev();
    let is_default = DEFAULT_DEVICES.contains(&(major(number), minor(number)));
    (found.file_type().is_char_device() && is_default).then_some(number)
}

impl PreparedPart {
    fn set_up(&self, root: &OwnedFd, owner: (Uid, Gid)) -> Result<(), Errno> {
        match &self.action {
            Action::Bind {
                source,
                is_folder,
                read_only,
                device,
            } => {
                // `mknod` is faster than a mount, and keeps the host's node out of the container.
                let made = device.map(|device| self.target.create_device(root, device));
                if made.is_some_and(|made| made.is_ok()) {
                    return Ok(());
                }
                // A read-only mount allows writes to a device, and protects the host's node.
                let is_read_only = *read_only || device.is_some();
                let tree = rustix::mount::open_tree(find(source)?, c"", CLONE)?;
                let attributes = NOSUID | if is_read_only { READ_ONLY } else { 0 };
                let target = self.target.create(root, *is_folder, owner)?;
                attach_restricted(&tree, &target, attributes)
            }
            Action::System {
                kind,
                options,
                flags,
            } => {
                let mount = new_mount(kind, options, *flags)?;
                let target = self.target.create(root, true, owner)?;
                inherit_mode(kind, options, &mount, &target)?;
                attach(&mount, &target)
            }
            Action::Cgroup(source) => {
                mount::unshare_cgroups()?;
                self.cover(root, |_| {
                    rustix::mount::open_tree(find(source)?, c"", CLONE)
                })
            }
            Action::Link(to) => {
                let (directory, name) = self.target.parent(root)?;
                rustix::fs::symlinkat(to.as_c_str(), directory, name)
            }
            Action::Directory(mode) => match self.target.find(root) {
                Err(Errno::NOENT) => {
                    let made = self.target.create(root, true, owner)?;
                    // Uses the descriptor, because a final `..` in a name could lead above the root.
                    rustix::fs::chmodat(&made, c".", *mode, AtFlags::empty())
                }
                found => found.map(drop),
            },
            Action::Device(mode, number, user) => {
                self.target.create(root, false, owner)?;
                self.target.replace_with_device(root, *mode, *number, *user)
            }
            Action::Confined => refuse_linked_mount_points(root),
            Action::PidNamespace => Ok(()),
            Action::Hostname(name) => rustix::system::sethostname(name.as_bytes()),
            Action::ReadOnly(except) => make_read_only(root, except),
            Action::ReadOnlyPath => {
                self.cover(root, |target| rustix::mount::open_tree(target, c"", CLONE))
            }
            Action::MaskedPath => self.cover(root, |target| {
                let kind = FileType::from_raw_mode(rustix::fs::fstat(target)?.st_mode);
                match kind {
                    FileType::Directory => {
                        new_mount(c"tmpfs", &[], MountAttrFlags::MOUNT_ATTR_RDONLY)
                    }
                    _ => rustix::mount::open_tree(find(DEV_NULL)?, c"", CLONE),
                }
            }),
        }
    }

    /// Covers the target with a read-only mount. A missing target is skipped: kernels differ in their `/proc` and
    /// `/sys`.
    fn cover(
        &self,
        root: &OwnedFd,
        by: impl Fn(&OwnedFd) -> Result<OwnedFd, Errno>,
    ) -> Result<(), Errno> {
        match self.target.find(root) {
            Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error),
            Ok(target) => attach_restricted(&by(&target)?, &target, READ_ONLY),
        }
    }
}

/// A link can resolve differently once its target is mounted over. The paths to mask below it would then seem absent.
fn refuse_linked_mount_points(root: &OwnedFd) -> Result<(), Errno> {
    let is_link = |name: &CStr| {
        let found = rustix::fs::statat(root, name, AtFlags::SYMLINK_NOFOLLOW);
        found.is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Symlink)
    };
    match [c"proc", c"sys", c"dev"].into_iter().any(is_link) {
        true => Err(Errno::LOOP),
        false => Ok(()),
    }
}

/// Each exception becomes a mount of its own, which the change to the root's mount does not reach.
fn make_read_only(root: &OwnedFd, except: &[Target]) -> Result<(), Errno> {
    for target in except {
        match target.find(root) {
            // Another mount hides this path.
            Err(Errno::NOENT) => {}
            Err(error) => return Err(error),
            Ok(target) => attach(&rustix::mount::open_tree(&target, c"", CLONE)?, &target)?,
        }
    }
    remount(root, READ_ONLY)
}

/// Gives a tmpfs without the option `mode` the mode of its mount point.
fn inherit_mode(
    kind: &CStr,
    options: &[(CString, CString)],
    mount: &OwnedFd,
    target: &OwnedFd,
) -> Result<(), Errno> {
    if kind != c"tmpfs" || options.iter().any(|(name, _)| name.as_c_str() == c"mode") {
        return Ok(());
    }
    let mode = Mode::from_raw_mode(rustix::fs::fstat(target)?.st_mode);
    rustix::fs::chmodat(mount, c".", mode, AtFlags::empty())
}
