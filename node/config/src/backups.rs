//! The keys for scheduled backups.

use std::path::Path;
use std::time::Duration;

use shoal_master_shell::backups::Schedule;

use crate::key::{Setting, Shape};
use crate::limits;
use crate::settings::Settings;

/// How many backups a master keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupCount(usize);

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

/// The schedule of a master with this data directory.
pub fn schedule(settings: &Settings, data: &Path) -> Schedule {
    let interval = settings.backup_interval.as_ref().map(|span| span.time);
    let interval = interval.or(settings.tls.then_some(limits::BACKUP_INTERVAL));
    let directory = settings.backup_dir.as_ref().map(std::path::absolute);
    Schedule {
        // File names have a resolution of one second.
        interval: interval
            .filter(|time| !time.is_zero())
            .map(|time| time.max(Duration::from_secs(1))),
        keep: settings.backup_keep.0,
        directory: directory
            .and_then(Result::ok)
            .unwrap_or_else(|| data.join("backups")),
    }
}
