//! Reads the extended attributes of a file.

use std::io;
use std::path::Path;

/// The name and the value of each attribute, except the SELinux label, which belongs to the machine. Follows links.
///
/// # Errors
/// The file cannot be read.
#[cfg(target_os = "linux")]
pub fn read(path: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    use rustix::io::Errno;

    /// The size of an attribute, and of a list of their names. Source: `linux/limits.h`.
    const XATTR_BYTES: usize = 64 * 1024;

    if matches!(
        rustix::fs::listxattr_query(path),
        Ok(0) | Err(Errno::OPNOTSUPP)
    ) {
        return Ok(Vec::new());
    }
    let (mut names, mut value) = (vec![0; XATTR_BYTES], vec![0; XATTR_BYTES]);
    let length = rustix::fs::listxattr(path, &mut names[..])?;
    let names = names[..length].split(|byte| *byte == 0);
    let mut attributes = Vec::new();
    for name in names.filter(|name| !matches!(*name, b"" | b"security.selinux")) {
        match rustix::fs::getxattr(path, name, &mut value[..]) {
            Err(Errno::NODATA) => {}
            length => attributes.push((name.to_vec(), value[..length?].to_vec())),
        }
    }
    Ok(attributes)
}

/// The attributes of other systems mean nothing on an agent.
///
/// # Errors
/// Never.
#[cfg(not(target_os = "linux"))]
pub fn read(_path: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    Ok(Vec::new())
}
