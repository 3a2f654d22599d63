//! The extended attributes that an image's files keep: file capabilities and `user.*`.
//!
//! All others are dropped. They would control overlayfs or the host's security modules.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, flistxattr_query, fsetxattr};
use rustix::io::Errno;
use shoal_api::isolation::CapabilitySet;

/// A name and a value.
pub type Attribute = (Vec<u8>, Vec<u8>);

const CAPABILITY: &[u8] = b"security.capability";
/// On a layer's directory: the union of its file capabilities.
const SUMMARY: &str = "trusted.shoal.capabilities";
/// The capabilities that a file can grant. Source: Docker's default set.
pub const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Source: `linux/capability.h`.
const REVISION_2: u32 = 0x0200_0000;
const EFFECTIVE: u32 = 1;
/// The size of a value, and of a list of names. Source: `linux/limits.h`.
const KERNEL_BYTES: usize = 64 * 1024;

/// Sets the attributes that are kept, and returns the file capabilities among them. Call it after `chown`, which clears
/// capabilities.
///
/// # Errors
/// An IO error. An attribute that the file system does not accept is skipped.
pub fn apply(file: impl AsFd, attributes: &[Attribute]) -> io::Result<CapabilitySet> {
    let set = |name: &[u8], value: &[u8]| match fsetxattr(&file, name, value, XattrFlags::empty()) {
        // ext4 reports a value that is larger than a block with ENOSPC.
        Err(
            Errno::OPNOTSUPP
            | Errno::PERM
            | Errno::INVAL
            | Errno::RANGE
            | Errno::TOOBIG
            | Errno::NOSPC,
        ) => Ok(false),
        done => done.map(|()| true),
    };
    let mut granted = CapabilitySet(0);
    for (name, value) in attributes {
        if name.starts_with(b"user.") && !name.starts_with(b"user.overlay.") {
            set(name, value)?;
        } else if name == CAPABILITY
            && let Some((value, permitted)) = restrict(value)
            && set(name, &value)?
        {
            granted = permitted;
        }
    }
    Ok(granted)
}

/// Reduces file capabilities to the grantable ones. `None` if none remains.
///
/// The result has revision 2, which is valid in every user namespace. Revision 3 names a user of the build machine.
fn restrict(value: &[u8]) -> Option<(Vec<u8>, CapabilitySet)> {
    let (&[flags, permitted, inheritable, ..], _) = value.as_chunks::<4>() else {
        return None;
    };
    let grantable = DEFAULT_CAPABILITIES
        .into_iter()
        .filter_map(CapabilitySet::named);
    let grantable = grantable.fold(0, |all, one| all | one.0);
    let grantable = u32::try_from(grantable).expect("their numbers are below 32");
    let [permitted, inheritable] =
        [permitted, inheritable].map(|mask| u32::from_le_bytes(mask) & grantable);
    let flags = REVISION_2 | (u32::from_le_bytes(flags) & EFFECTIVE);
    let value = [flags, permitted, inheritable, 0, 0].map(u32::to_le_bytes);
    (permitted != 0).then(|| (value.concat(), CapabilitySet(permitted.into())))
}

/// Copies the attributes of an unpacked file or directory.
///
/// # Errors
/// An IO error.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let attributes = read(from)?;
    if !attributes.is_empty() {
        apply(File::open(to)?, &attributes)?;
    }
    Ok(())
}

/// The attributes of an unpacked file or directory.
///
/// # Errors
/// An IO error.
pub fn read(path: &Path) -> io::Result<Vec<Attribute>> {
    let file = File::open(path)?;
    let mut names = match flistxattr_query(&file) {
        Ok(0) | Err(Errno::OPNOTSUPP) => return Ok(Vec::new()),
        length => vec![0_u8; length?],
    };
    let length = flistxattr(&file, &mut names[..])?;
    let names = names[..length].split(|byte| *byte == 0);
    let mut value = vec![0_u8; KERNEL_BYTES];
    let attributes = names.filter(|name| !name.is_empty()).map(|name| {
        let length = fgetxattr(&file, name, &mut value[..])?;
        Ok((name.to_vec(), value[..length].to_vec()))
    });
    attributes.collect()
}

/// Records the union of a layer's file capabilities, so that a launch need not scan the layer.
///
/// # Errors
/// An IO error.
pub fn write_summary(layer: impl AsFd, all: CapabilitySet) -> io::Result<()> {
    if all.0 == 0 {
        return Ok(());
    }
    match fsetxattr(layer, SUMMARY, &all.0.to_le_bytes(), XattrFlags::empty()) {
        // The layer then runs without its capabilities.
        Err(Errno::OPNOTSUPP | Errno::PERM) => Ok(()),
        done => Ok(done?),
    }
}

/// The union of a layer's file capabilities.
pub fn summary(layer: &Path) -> CapabilitySet {
    let mut value = [0; 8];
    let found = rustix::fs::getxattr(layer, SUMMARY, &mut value[..]);
    CapabilitySet(found.map_or(0, |_| u64::from_le_bytes(value)))
}
