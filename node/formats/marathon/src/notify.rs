//! The labels that select the notifications of a service. A change to them replaces no instance.

pub use shoal_workload::model::ServiceEvent;
pub use shoal_workload::notify::Subscription;
pub(crate) use shoal_workload::notify::{EVENTS, OWNER, parse_events};

pub(crate) const INVALID_EVENTS: &str = "must be a comma-separated list of down, crash-loop, recovered, \
     deployment-failed, deployment-rolled-back and deployment-succeeded";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use shoal_api::ServiceSpec;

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
