//! Which events of a service send a notification. The setting is stored in labels, so a change replaces no instance.

use shoal_api::ServiceSpec;
use shoal_workload::model::Service;
pub use shoal_workload::model::ServiceEvent;

use crate::app::stored;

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
        // Most definitions have neither label, and need not be parsed.
        let text = std::str::from_utf8(&spec.definition).ok();
        let text = text.filter(|text| {
            [EVENTS, "\"notify\"", "\"owner\""]
                .iter()
                .any(|key| text.contains(key))
        })?;
        if let Some(Service { notify, owner, .. }) = Service::stored(text.as_bytes()) {
            let is_set = !notify.is_empty() || owner.is_some();
            return is_set.then(|| Subscription {
                events: notify,
                owner: owner.unwrap_or_default(),
            });
        }
        let definition = stored(spec);
        let label = |name: &str| definition.get("labels")?.get(name)?.as_str();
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
