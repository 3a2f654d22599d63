//! The value of `backup_keep`.

use crate::key::{Setting, Shape};
use crate::limits;

/// How many backups a master keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupCount(pub(crate) usize);

impl Setting for BackupCount {
    const SHAPE: Shape = Shape::Number;
    const RANGE: &'static str = "1 to 1000";
    const PLACEHOLDER: &'static str = "COUNT";

    fn read(texts: &[String]) -> Result<Self, String> {
        let text = texts.join(",");
        match text.parse() {
            Ok(count) if (1..=limits::BACKUPS_KEPT).contains(&count) => Ok(BackupCount(count)),
            Ok(_) | Err(_) => Err(format!("'{text}' is not a number from {}", Self::RANGE)),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.to_string()]
    }
}
