//! The private `resolv.conf` of a task, which follows the host's until the task edits it.
//!
//! Its last line has a checksum of the others, so an edit is also detected after a restart of the agent.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;

use crate::limits::RESOLV_CONF_BYTES;

const STAMP: &str = "# Shoal updates this file until it is edited. Checksum: ";

/// The contents of the file for this configuration.
pub fn stamped(text: &str) -> String {
    match text.trim_end() {
        "" => String::new(),
        text => format!("{text}\n{STAMP}{:08x}\n", crc32fast::hash(text.as_bytes())),
    }
}

/// Writes a configuration in place, because the file is mounted. It keeps the edits of a task that `can_edit` it.
///
/// # Errors
/// An I/O error.
pub fn update(file: &File, text: &str, can_edit: bool) -> io::Result<()> {
    let mut bytes = Vec::new();
    file.take(RESOLV_CONF_BYTES).read_to_end(&mut bytes)?;
    let (old, new) = (String::from_utf8_lossy(&bytes), stamped(text));
    let (body, _) = old.rsplit_once(STAMP).unwrap_or_default();
    // Releases before 0.3 wrote no checksum.
    let is_unedited = stamped(body).trim_end() == old.trim_end() || old == text;
    if old == new || (can_edit && !is_unedited) {
        return Ok(());
    }
    // With the padding, a reader finds neither an empty file nor the end of the old text.
    let padding = "\n".repeat(bytes.len().saturating_sub(new.len()));
    file.write_all_at(format!("{new}{padding}").as_bytes(), 0)?;
    file.set_len(new.len() as u64)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_an_edited_file_is_kept() {
        let (old, new) = ("nameserver 192.0.2.1\nsearch lan\n", "nameserver ::1\n");
        for (before, can_edit, is_kept) in [
            (stamped(old), true, false),
            (stamped(""), true, false),
            (new.to_owned(), true, false),
            (old.to_owned(), false, false),
            (old.to_owned(), true, true),
            (stamped(old) + "options ndots:2\n", true, true),
            (stamped(old).replace("lan", "shop"), true, true),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, &before).unwrap();
            update(file.as_file(), new, can_edit).unwrap();
            let expected = if is_kept { before } else { stamped(new) };
            assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        }
    }
}
