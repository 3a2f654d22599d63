//! Which events of a service send a notification. The setting is stored in labels, so a change replaces no instance.

use shoal_api::ServiceSpec;
use shoal_workload::Decoded;
pub use shoal_workload::model::ServiceEvent;

/// The label with the events, separated by commas.
pub(crate) const EVENTS: &str = "SHOAL_NOTIFY";
/// The label with the email addresses of the owners, separated by commas.
pub(crate) const OWNER: &str = "SHOAL_NOTIFY_OWNER";
pub(crate) const INVALID_EVENTS: &str = "must be a comma-separated list of down, crash-loop, recovered, \
     deployment-failed, deployment-rolled-back and deployment-succeeded";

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

pub(crate) fn parse_events(text: &str) -> Option<Vec<ServiceEvent>> {
    let find = |name: &str| ServiceEvent::ALL.into_iter().find(|it| it.as_str() == name);
    let names = text.split(',').map(str::trim);
    names.filter(|name| !name.is_empty()).map(find).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::App;

    fn read(labels: &Value) -> Option<ServiceSpec> {
        let given = json!({ "id": "/a", "cmd": "echo SHOAL_NOTIFY", "labels": labels });
        Some(App::read_named(given.as_object().unwrap()).ok()?.spec)
    }

    #[test]
    fn a_subscription_replaces_no_instance() {
        let plain = read(&json!({})).unwrap();
        let spec = read(&json!({ EVENTS: "down, crash-loop", OWNER: "a@example.org" })).unwrap();
        assert_eq!((spec.config, &spec.task), (plain.config, &plain.task));
        assert_eq!(Subscription::of(&plain), None);
        let expected = Subscription {
            events: vec![ServiceEvent::Down, ServiceEvent::CrashLoop],
            owner: "a@example.org".to_owned(),
        };
        assert_eq!(Subscription::of(&spec), Some(expected));
        assert_eq!(read(&json!({ EVENTS: "down,failure" })), None);
    }
}
