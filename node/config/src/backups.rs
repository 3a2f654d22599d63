//! The keys for scheduled backups.

use std::path::Path;
use std::time::Duration;

use shoal_master_shell::backups::Schedule;

use crate::limits;
use crate::settings::Settings;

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
