//! Sets up a task's bind mounts, tmpfs mounts, generated files and sysctls.
//!
//! The child does this in its own mount namespace, with system calls only. It follows no symlink, so write access to a
//! directory on a path cannot redirect a mount's source or target.

use std::ffi::{CStr, CString, NulError};
use std::os::fd::OwnedFd;

use rustix::fs::{CWD, Gid, Mode, OFlags, ResolveFlags, Uid};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MountFlags, OpenTreeFlags};
use shoal_file_tree::resolve::{find, openat2};

use crate::protocol::Fixture;
use crate::runtime::privileges::Step;
use crate::sys::mount::{self, NOSUID, READ_ONLY, attach_restricted, make_slave};

/// The fixtures of one process, converted to system call arguments.
#[derive(Debug, Default)]
pub(crate) struct Fixtures(Vec<PreparedFixture>);

#[derive(Debug)]
enum PreparedFixture {
    Bind {
        source: CString,
        target: CString,
        read_only: bool,
    },
    Memory {
        target: CString,
        options: Vec<(CString, CString)>,
    },
    File {
        path: CString,
        bytes: Vec<u8>,
        owner: Option<(Uid, Gid)>,
        mode: Mode,
    },
    Sysctl {
        path: CString,
        value: String,
    },
}

impl Fixtures {
    /// # Errors
    /// A path has a NUL byte.
    pub fn new(fixtures: &[Fixture]) -> Result<Fixtures, NulError> {
        let text = |text: &String| CString::new(text.as_str());
        let file = |path, bytes: &[u8], owner: Option<(u32, u32)>, mode: u32| {
            text(path).map(|path| PreparedFixture::File {
                path,
                bytes: bytes.to_vec(),
                owner: owner.map(|(uid, gid)| (Uid::from_raw(uid), Gid::from_raw(gid))),
                mode: Mode::from_raw_mode(mode & 0o777),
            })
        };
        let prepared = fixtures.iter().map(|fixture| {
            Ok(match fixture {
                Fixture::Bind {
                    source,
                    target,
                    read_only,
                } => PreparedFixture::Bind {
                    source: text(source)?,
                    target: text(target)?,
                    read_only: *read_only,
                },
                Fixture::Memory { target, options } => PreparedFixture::Memory {
                    target: text(target)?,
                    options: options
                        .iter()
                        .map(|(name, value)| Ok::<_, NulError>((text(name)?, text(value)?)))
                        .collect::<Result<_, _>>()?,
                },
                Fixture::File { path, bytes, owner } => file(path, bytes, *owner, 0o400)?,
                Fixture::FileWithMode {
                    path,
                    bytes,
                    owner,
                    mode,
                } => file(path, bytes, *owner, *mode)?,
                Fixture::Sysctl { name, value } => PreparedFixture::Sysctl {
                    path: text(&format!("/proc/sys/{}", name.replace('.', "/")))?,
                    value: value.clone(),
                },
            })
        });
        prepared.collect::<Result<_, _>>().map(Fixtures)
    }

    /// Whether the process needs no mount namespace for them.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies them in order.
    pub fn set_up(&self) -> Result<(), (Step, Errno)> {
        if self.0.is_empty() {
            return Ok(());
        }
        make_slave().map_err(|error| (Step::Fixture, error))?;
        self.0.iter().try_for_each(|one| {
            let step = match one {
                PreparedFixture::Sysctl { .. } => Step::Sysctl,
                PreparedFixture::Bind { .. }
                | PreparedFixture::Memory { .. }
                | PreparedFixture::File { .. } => Step::Fixture,
            };
            one.set_up().map_err(|error| (step, error))
        })
    }
}

impl PreparedFixture {
    fn set_up(&self) -> Result<(), Errno> {
        match self {
            PreparedFixture::Bind {
                source,
                target,
                read_only,
            } => {
                let tree = rustix::mount::open_tree(find(source)?, c"", mount::CLONE)?;
                let attributes = NOSUID | if *read_only { READ_ONLY } else { 0 };
                attach_restricted(&tree, &find(target)?, attributes)
            }
            PreparedFixture::Memory { target, options } => {
                let plain = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
                attach(&mount::new_mount(c"tmpfs", options, plain)?, target)
            }
            PreparedFixture::Sysctl { path, value } => {
                let flags = OFlags::WRONLY | OFlags::CLOEXEC;
                let file = openat2(CWD, path.as_c_str(), flags, Mode::empty(), NO_LINKS)?;
                rustix::io::write(&file, value.as_bytes()).map(drop)
            }
            PreparedFixture::File {
                path,
                bytes,
                owner,
                mode,
            } => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = openat2(CWD, path.as_c_str(), flags, Mode::RUSR, NO_LINKS)?;
                rustix::fs::fchmod(&file, *mode)?;
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    let written = rustix::io::write(&file, rest)?;
                    rest = rest.get(written..).unwrap_or_default();
                }
                match owner {
                    Some((uid, gid)) => rustix::fs::fchown(&file, Some(*uid), Some(*gid)),
                    None => Ok(()),
                }
            }
        }
    }
}

const NO_LINKS: ResolveFlags = ResolveFlags::NO_SYMLINKS;

/// Like `mount` with `MS_BIND` and optionally `MS_REC`, but follows no symlink.
pub(crate) fn bind(source: &CStr, target: &CStr, flags: MountFlags) -> Result<(), Errno> {
    let mut how = mount::CLONE;
    how.set(OpenTreeFlags::AT_RECURSIVE, flags.contains(MountFlags::REC));
    attach(&rustix::mount::open_tree(find(source)?, c"", how)?, target)
}

fn attach(mount: &OwnedFd, target: &CStr) -> Result<(), Errno> {
    mount::attach(mount, &find(target)?)
}
