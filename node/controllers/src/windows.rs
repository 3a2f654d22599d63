//! Deadlines for the update windows of sites.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::Timestamp;
use shoal_ledger::records::Records;
use shoal_master::site_settings::{self, may_update};

use crate::Deadlines;
use crate::limits::WINDOW_SEARCH_MINUTES;

const MINUTE: Duration = Duration::from_secs(60);

/// Asks for a round when the window of one of these sites opens or closes. Windows change only at full minutes.
pub(crate) fn watch<'a>(
    wake: &mut Deadlines,
    records: &Records,
    sites: impl Iterator<Item = &'a str>,
    now: Timestamp,
) {
    let mut windows =
        BTreeMap::from_iter(sites.map(|it| (site_settings::of(records, it).update_window, it)));
    windows.remove("");
    let minute =
        Timestamp::from_nanos(now.as_nanos() - now.as_nanos().rem_euclid(MINUTE.as_nanos() as i64));
    for site in windows.into_values() {
        let is_open = may_update(records, site, now);
        let edge = (1..WINDOW_SEARCH_MINUTES)
            .find(|it| may_update(records, site, minute + MINUTE * *it) != is_open);
        wake.at_calendar(minute + MINUTE * edge.unwrap_or(WINDOW_SEARCH_MINUTES));
    }
}
