//! Settings that are either inline JSON or the path of a JSON file, as in Mesos.

use std::borrow::Cow;
use std::path::Path;

/// The JSON document of a setting.
///
/// # Errors
/// The file cannot be read, or has more bytes than `most`.
pub fn read(value: &str, most: usize) -> Result<Cow<'_, str>, String> {
    let trimmed = value.trim();
    if is_inline(trimmed) {
        return Ok(Cow::Borrowed(trimmed));
    }
    let path = trimmed.strip_prefix("file://").unwrap_or(trimmed);
    let text = shoal_host::text::read_file(Path::new(path), most as u64);
    let text = text.map_err(|error| format!("cannot read '{path}': {error}"))?;
    Ok(Cow::Owned(text))
}

/// Whether a value is the document itself.
pub fn is_inline(value: &str) -> bool {
    value.trim_start().starts_with('{')
}
