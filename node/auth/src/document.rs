//! Values that are a document of JSON, or the name of a file that has it, as Mesos takes them.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read as _;

/// The document that a value means.
///
/// # Errors
/// The file cannot be read, or has more bytes than `most`.
pub fn read(value: &str, most: usize) -> Result<Cow<'_, str>, String> {
    let trimmed = value.trim();
    if is_inline(trimmed) {
        return Ok(Cow::Borrowed(trimmed));
    }
    let path = trimmed.strip_prefix("file://").unwrap_or(trimmed);
    let failed = |error| format!("cannot read '{path}': {error}");
    let file = File::open(path).map_err(failed)?;
    let mut text = String::new();
    let bytes = file.take(most as u64 + 1).read_to_string(&mut text);
    match bytes.map_err(failed)? > most {
        true => Err(format!("'{path}' has more than {most} bytes")),
        false => Ok(Cow::Owned(text)),
    }
}

/// Whether a value is the document itself.
pub fn is_inline(value: &str) -> bool {
    value.trim_start().starts_with('{')
}
