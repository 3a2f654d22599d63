//! The document of a notification about a service.

use serde_json::{Value, json};
use shoal_api::Timestamp;
use shoal_controllers::notifications::ServiceNotification;

use super::template::PLACES;

/// The document for channels. It has the same keys as that of a job.
pub(super) fn document(id: &str, record: &ServiceNotification) -> Value {
    let time = Timestamp::from_nanos(record.time).to_string();
    let mut document = json!({
        "id": id,
        "event": record.event,
        "name": record.service,
        "service": record.service,
        "owner": record.owner,
        "subject": format!("[Shoal] {}", record.subject),
        "message": record.message,
        "text": format!("{time}: {}", record.message),
        "time": time,
        "state": record.state,
        "healthy": record.healthy,
        "desired": record.desired,
        "deployment": record.deployment,
    });
    for place in PLACES {
        if document.get(place).is_none() {
            document[place] = Value::Null;
        }
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_has_a_key_for_each_placeholder() {
        let document = document("1", &ServiceNotification::default());
        assert_eq!(document.as_object().unwrap().len(), PLACES.len());
    }
}
