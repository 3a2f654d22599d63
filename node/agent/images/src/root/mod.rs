//! The root file system of a task: its image's layers and its writable layer, in a directory that
//! only the agent's user can enter. The keeper mounts them in the task's own mount namespace, so no
//! mount outlives the task.

pub mod data;
pub mod kept;
pub mod spare;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown, symlink,
};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Instant, SystemTime};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::FsOpenFlags;
use serde::{Deserialize, Serialize};
use shoal_agent::image::{Owner, Process, find_home, find_user};
use shoal_api::ContainerId;
use shoal_file_tree::openat2;
use shoal_file_tree::remove_tree;
use shoal_keeper::protocol::KEPT_ROOT;
use spare::Spare;

use crate::allowance::Allowance;
use crate::copy::copy;
use crate::layers::Layers;
use crate::limits;
use crate::whiteout::OPAQUE;

/// The image metadata of a root file system, which is stored in its directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// Names of its layers, the lowest first.
    pub layers: Vec<String>,
    /// The process settings from the image's configuration.
    pub process: Process,
    /// The number of lower directories that the keeper mounts: the layers, and one with mount
    /// points. 0 if the layers are copied.
    pub stacked: u32,
}

/// The file that holds the [`Root`].
pub(crate) const METADATA: &str = "image.json";
/// The writable layer: the upper directory of overlayfs.
const CHANGES: &str = "changes";
/// The work directory of overlayfs.
const WORK: &str = "work";
/// The mount point of the merged view, or the copy of the layers.
const FILES: &str = "root";

/// The directories that every task has, mostly as mount points. Parents precede their children.
const MOUNT_POINTS: [&str; 8] = [
    "dev",
    "etc",
    "mnt",
    "mnt/mesos",
    "mnt/mesos/sandbox",
    "proc",
    "sys",
    "tmp",
];
/// The mount points for files. Each is created only if the host has that file.
const MOUNTED_FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// The directory of a container's root file system, under the image store `home`.
pub fn directory(home: &Path, container: ContainerId) -> PathBuf {
    home.join("roots").join(container.to_string())
}

/// The path of a container's writable layer.
pub fn changes(home: &Path, container: ContainerId) -> PathBuf {
    directory(home, container).join(CHANGES)
}

/// The metadata of a container's root file system. `None` if it has none.
pub fn known(home: &Path, container: ContainerId) -> Option<Root> {
    read_metadata(&directory(home, container))
}

fn read_metadata(own: &Path) -> Option<Root> {
    serde_json::from_slice(&fs::read(own.join(METADATA)).ok()?).ok()
}

/// Creates a container's root file system from the layers in `root`. The host uid `first` owns the
/// files of the container's root user. Support for overlayfs is probed once. With it, the directory
/// of a stopped task can be reused.
///
/// # Errors
/// An IO error, or a copy of the layers exceeds the allowance.
pub fn make(
    home: &Path,
    container: ContainerId,
    store: &Layers,
    mut root: Root,
    first: Option<u32>,
    (has_overlay, spare, allowance): (&OnceLock<bool>, &Spare, &Allowance),
) -> io::Result<Root> {
    let own = directory(home, container);
    remove_tree(&set_aside(&own, store))?;
    let layers: Vec<PathBuf> = root.layers.iter().map(|name| store.path(name)).collect();
    let is_stacked = !layers.is_empty() && *has_overlay.get_or_init(|| supports_overlay(home));
    if is_stacked {
        root.stacked = u32::try_from(layers.len() + 1).expect("an image has few layers");
    }
    let left = spare.take(&root, Instant::now());
    if left.is_some_and(|left| touch_and_rename(&left, &own).is_ok()) {
        return Ok(root);
    }
    DirBuilder::new().recursive(true).mode(0o700).create(&own)?;
    // Write this before the layers are used, because pruning reads it.
    fs::write(own.join(METADATA), serde_json::to_vec(&root)?)?;
    let make = |name: &str| make_directory(&own.join(name), first);
    make(FILES)?;
    if is_stacked {
        let lowest = mount_points(home, store, first)?;
        for (number, layer) in layers.iter().rev().chain([&lowest]).enumerate() {
            symlink(layer, own.join(number.to_string()))?;
        }
        make(CHANGES)?;
        make(WORK)?;
    } else {
        copy(&layers, &own.join(FILES), allowance)?;
    }
    Ok(root)
}

fn make_directory(path: &Path, first: Option<u32>) -> io::Result<()> {
    DirBuilder::new().mode(0o755).create(path)?;
    first.map_or(Ok(()), |_| chown(path, first, first))
}

/// Resets the directory of a stopped task for reuse, and returns its metadata. `None` if it cannot
/// be reused.
///
/// The task could reach only the two directories that are replaced here, and its remaining
/// processes hold only the old ones.
pub fn renew(own: &Path) -> Option<Root> {
    let root =
        read_metadata(own).filter(|root| root.stacked > 0 && !own.join(KEPT_ROOT).exists())?;
    // `WORK` is created last, so an incomplete root lacks it.
    fs::metadata(own.join(WORK)).ok()?;
    let owner = fs::metadata(own.join(FILES)).ok()?.uid();
    for name in [CHANGES, WORK] {
        let path = own.join(name);
        remove_tree(&path).ok()?;
        make_directory(&path, Some(owner).filter(|owner| *owner != 0)).ok()?;
    }
    Some(root)
}

/// Moves a task's directory to a temporary path, so that no other thread removes or resets it.
/// Returns that path, or `own` if it was not moved.
pub fn set_aside(own: &Path, store: &Layers) -> PathBuf {
    let aside = own.exists().then(|| store.temporary_path());
    let aside = aside.filter(|aside| touch_and_rename(own, aside).is_ok());
    aside.unwrap_or_else(|| own.to_owned())
}

/// Renames a directory. Its modification time is updated first, so that cleanup does not consider
/// it abandoned.
fn touch_and_rename(old: &Path, new: &Path) -> io::Result<()> {
    File::open(old)?.set_modified(SystemTime::now())?;
    fs::rename(old, new)
}

/// The lowest layer, with the mount points that an image may lack. It is created once for each uid
/// mapping. Without it the keeper would create them for each task, which is slower than the mounts
/// themselves.
fn mount_points(home: &Path, store: &Layers, first: Option<u32>) -> io::Result<PathBuf> {
    let place = home.join("mounts").join(first.unwrap_or(0).to_string());
    if place.is_dir() {
        return Ok(place);
    }
    let new = store.temporary_path();
    let files = MOUNTED_FILES.iter();
    let files = files.filter(|name| Path::new("/").join(name).exists());
    fs::create_dir(&new)?;
    for name in MOUNT_POINTS.iter().chain(files) {
        let path = new.join(name);
        match MOUNT_POINTS.contains(name) {
            true => fs::create_dir(&path)?,
            false => fs::write(&path, "")?,
        }
        let mode = if *name == "tmp" { 0o1777 } else { 0o755 };
        chown(&path, first, first)?;
        fs::set_permissions(&path, Permissions::from_mode(mode))?;
    }
    shoal_durable::sync_tree(&new)?;
    fs::create_dir_all(home.join("mounts"))?;
    match fs::rename(&new, &place) {
        // Another launch created it first.
        Err(_) if place.is_dir() => remove_tree(&new)?,
        moved => moved?,
    }
    Ok(place)
}

/// Removes the root file systems of unknown containers, except recent and kept ones. Returns their
/// number.
pub fn sweep(home: &Path, store: &Layers, known: &BTreeSet<ContainerId>) -> usize {
    let known: BTreeSet<String> = known.iter().map(ContainerId::to_string).collect();
    let roots = home.join("roots");
    let is_young = |path: &Path| {
        let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
        let age = modified.ok().and_then(|modified| modified.elapsed().ok());
        age.is_none_or(|age| age < limits::ROOT_GRACE)
    };
    let mut gone = 0;
    for name in crate::layers::names(&roots) {
        let path = roots.join(&name);
        if known.contains(&name) || is_young(&path) || kept::is_kept(&path) {
            continue;
        }
        match remove_tree(&set_aside(&path, store)) {
            Ok(()) => gone += 1,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot remove a task's root file system");
            }
        }
    }
    gone
}

/// The names of all layers that tasks use.
pub fn used(home: &Path) -> BTreeSet<String> {
    let roots = home.join("roots");
    let names = crate::layers::names(&roots).into_iter();
    let all = names.filter_map(|name| read_metadata(&roots.join(name)));
    all.flat_map(|root| root.layers).collect()
}

/// Probes whether overlayfs with a writable layer works on this disk. It mounts nothing.
fn supports_overlay(home: &Path) -> bool {
    let tried = |is_volatile: bool| -> io::Result<()> {
        let trial = home.join("trial");
        remove_tree(&trial)?;
        for name in ["lower", "upper", "work"] {
            fs::create_dir_all(trial.join(name))?;
        }
        // The kernel limits the length of these options, so use paths through a descriptor.
        let directory = File::open(&trial)?;
        let path = |name: &str| format!("/proc/self/fd/{}/{name}", directory.as_raw_fd());
        let system = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
        for (option, name) in [
            ("lowerdir", "lower"),
            ("upperdir", "upper"),
            ("workdir", "work"),
        ] {
            rustix::mount::fsconfig_set_string(&system, option, path(name))?;
        }
        // The keeper also mounts with `volatile`. Without it, the probe would sync the whole file
        // system.
        if is_volatile {
            rustix::mount::fsconfig_set_flag(&system, "volatile")?;
        }
        rustix::mount::fsconfig_create(&system)?;
        drop(system);
        remove_tree(&trial)
    };
    // `volatile` needs Linux 5.10.
    match tried(true).or_else(|_| tried(false)) {
        Ok(()) => true,
        Err(error) => {
            tracing::info!(%error, "overlayfs is unavailable on this disk; image files are copied for each task");
            false
        }
    }
}

impl Root {
    /// Whether its files were unpacked for a container whose root is this user of the host.
    pub fn is_for(&self, first: Option<u32>) -> bool {
        let first_of = |name: &str| name.split_once('.')?.1.parse::<u32>().ok();
        self.layers.iter().all(|it| first_of(it) == first)
    }

    /// The user that the image runs as. `None` if that is root or is not set.
    ///
    /// # Errors
    /// The image has no such user.
    pub fn owner(&self, store: &Layers) -> Result<Option<Owner>, String> {
        let user = self.process.user.as_deref().unwrap_or_default();
        if matches!(user, "" | "root" | "0" | "0:0") {
            return Ok(None);
        }
        self.user(store, user).map(Some)
    }

    pub(crate) fn user(&self, store: &Layers, name: &str) -> Result<Owner, String> {
        find_user(
            name,
            &self.text(store, "passwd"),
            &self.text(store, "group"),
        )
    }

    /// The home directory of a user of the image.
    pub fn home(&self, store: &Layers, uid: u32) -> String {
        find_home(uid, &self.text(store, "passwd")).to_owned()
    }

    /// Reads a file in `/etc` from the merged layers. Empty if it does not exist.
    fn text(&self, store: &Layers, name: &str) -> String {
        for layer in self.layers.iter().rev() {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let directory = rustix::fs::openat(CWD, store.path(layer), flags, Mode::empty());
            match directory.map(|directory| look_up(&directory, name)) {
                Ok(Lookup::Text(text)) => return text,
                Ok(Lookup::Hidden) => return String::new(),
                Ok(Lookup::Absent) | Err(_) => {}
            }
        }
        String::new()
    }
}

/// The result of looking up a file in one layer.
enum Lookup {
    Text(String),
    /// This layer hides the file in all lower layers.
    Hidden,
    Absent,
}

fn look_up(layer: &OwnedFd, name: &str) -> Lookup {
    let within = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let open = |path: &str, flags: OFlags| {
        let flags = flags | OFlags::CLOEXEC;
        openat2(layer, path, flags, Mode::empty(), within)
    };
    let path = format!("etc/{name}");
    let kind = open(&path, OFlags::PATH).and_then(|file| {
        let stat = rustix::fs::fstat(&file)?;
        Ok(FileType::from_raw_mode(stat.st_mode))
    });
    match kind {
        Ok(FileType::RegularFile) => {
            let mut text = Vec::new();
            let file = open(&path, OFlags::RDONLY | OFlags::NONBLOCK).map(File::from);
            let read = file.map(|file| file.take(limits::TEXT_BYTES).read_to_end(&mut text));
            match read {
                Ok(Ok(_)) => Lookup::Text(String::from_utf8_lossy(&text).into_owned()),
                Ok(Err(_)) | Err(_) => Lookup::Hidden,
            }
        }
        Ok(_) => Lookup::Hidden,
        Err(Errno::NOENT) => {
            let mut value = [0; 1];
            let directory = open("etc", OFlags::RDONLY | OFlags::DIRECTORY);
            let opaque =
                directory.and_then(|etc| rustix::fs::fgetxattr(&etc, OPAQUE, &mut value[..]));
            match (
                opaque,
                rustix::fs::statat(layer, "etc", AtFlags::SYMLINK_NOFOLLOW),
            ) {
                (Ok(_), _) => Lookup::Hidden,
                // `etc` is not a directory in this layer, so it hides the lower layers' `etc`.
                (Err(_), Ok(etc))
                    if FileType::from_raw_mode(etc.st_mode) != FileType::Directory =>
                {
                    Lookup::Hidden
                }
                (Err(_), _) => Lookup::Absent,
            }
        }
        Err(_) => Lookup::Absent,
    }
}
