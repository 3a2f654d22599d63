//! Stores the settings of each site as a record with the site's name.

use shoal_api::Timestamp;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_site::Settings;

pub use shoal_calendar::window::Window;

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct SiteRecord {
    #[prost(message, required, tag = "1")]
    settings: Settings,
}

impl Record for SiteRecord {
    const KIND: u32 = 35;
}

pub(crate) fn stored(records: &Records, site: &str) -> Option<Settings> {
    records.get::<SiteRecord>(site).map(|it| it.settings)
}

/// The settings of a site.
pub fn of(records: &Records, site: &str) -> Settings {
    stored(records, site).unwrap_or_default()
}

/// Replaces the settings of a site.
pub fn set(writes: &mut Transaction, site: &str, settings: Settings) {
    match settings == Settings::default() {
        true => writes.delete::<SiteRecord>(site),
        false => writes.put(site, &SiteRecord { settings }),
    }
}

/// Whether a site has no update window, or that window is open.
pub fn may_update(records: &Records, site: &str, now: Timestamp) -> bool {
    let window = of(records, site).update_window;
    window.is_empty() || Window::parse(&window).is_ok_and(|it| it.contains(now))
}
