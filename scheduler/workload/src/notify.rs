//! Which events of a service send a notification.

use shoal_api::ServiceSpec;

use crate::Decoded;
use crate::model::ServiceEvent;

/// The label of a foreign definition with the events, separated by commas.
pub const EVENTS: &str = "SHOAL_NOTIFY";
/// The label of a foreign definition with the email addresses of the owners, separated by commas.
pub const OWNER: &str = "SHOAL_NOTIFY_OWNER";

/// The notification settings of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The events that send a notification.
    pub events: Vec<ServiceEvent>,
    /// The recipients of mail, separated by commas.
    pub owner: String,
}

impl Subscription {
    /// The settings in a definition, if it has one of the labels.
    pub fn of(spec: &ServiceSpec) -> Option<Subscription> {
        let decoded = Decoded::of(spec);
        let labels = match &*decoded {
            Decoded::Native(service) => {
                let is_set = !service.notify.is_empty() || service.owner.is_some();
                return is_set.then(|| Subscription {
                    events: service.notify.clone(),
                    owner: service.owner.clone().unwrap_or_default(),
                });
            }
            Decoded::Foreign { labels, .. } => labels,
            Decoded::Unreadable(_) => return None,
        };
        let label = |name: &str| labels.get(name).map(String::as_str);
        label(EVENTS).or(label(OWNER))?;
        Some(Subscription {
            events: label(EVENTS).and_then(parse_events).unwrap_or_default(),
            owner: label(OWNER).unwrap_or_default().to_owned(),
        })
    }
}

/// Reads the value of [`EVENTS`]. `None` if it names an unknown event.
pub fn parse_events(text: &str) -> Option<Vec<ServiceEvent>> {
    let find = |name: &str| ServiceEvent::ALL.into_iter().find(|it| it.as_str() == name);
    let names = text.split(',').map(str::trim);
    names.filter(|name| !name.is_empty()).map(find).collect()
}
