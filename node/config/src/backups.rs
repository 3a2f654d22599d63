//! The keys for scheduled backups.

use std::path::Path;
use std::time::Duration;

use shoal_master_shell::backups::Schedule;

use crate::settings::Settings;

/// The schedule of a master with this data directory.
pub fn schedule(settings: &Settings, data: &Path) -> Schedule {
    let interval = settings.backup_interval.time;
    let directory = settings.backup_dir.as_ref().map(std::path::absolute);
    Schedule {
        // File names have a resolution of one second.
        interval: Some(interval)
            .filter(|time| !time.is_zero())
            .map(|time| time.max(Duration::from_secs(1))),
        keep: settings.backup_keep.0,
        directory: directory
            .and_then(Result::ok)
            .unwrap_or_else(|| data.join("backups")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_without_tls_takes_hourly_backups() {
        let settings = Settings::default();
        assert!(!settings.tls);
        let interval = schedule(&settings, Path::new("/data")).interval;
        assert_eq!(interval, Some(Duration::from_secs(3_600)));
    }
}
