//! The reasons that apply stores for users to read.
//!
//! A stored reason is hashed, so format level 1 keeps the wording of release 0.1.

use shoal_api::FormatLevel;

/// `text`, or the wording of release 0.1 at format level 1.
pub(crate) fn reason<T>(level: FormatLevel, text: T, at_level1: T) -> T {
    match level == FormatLevel::FIRST {
        true => at_level1,
        false => text,
    }
}
