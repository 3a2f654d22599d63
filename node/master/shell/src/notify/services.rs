//! The document of a notification about a service or a problem.

use serde_json::{Value, json};
use shoal_api::Timestamp;
use shoal_controllers::notifications::ServiceNotification;

use super::template::PLACEHOLDERS;

/// The document for channels. It has every key of that of a job.
pub(super) fn document(id: &str, record: &ServiceNotification) -> Value {
    let time = Timestamp::from_nanos(record.time).to_string();
    let mut document = json!({
        "id": id,
        "event": record.event,
        "name": record.service,
        "owner": record.owner,
        "subject": format!("[Shoal] {}", record.subject),
        "message": record.message,
        "text": format!("{time}: {}", record.message),
        "time": time,
    });
    if let Some(problem) = &record.problem {
        let (objects, effects) = (problem.objects.iter(), problem.effects.iter());
        document["severity"] = problem.audience.severity().into();
        document["condition"] = problem.condition.as_str().into();
        document["objects"] = objects
            .map(|it| json!({ "kind": it.kind, "name": it.name }))
            .collect();
        document["effects"] = effects
            .map(|it| json!({ "id": it.id, "message": it.message }))
            .collect();
        document["next"] = problem.next.as_str().into();
        if !problem.next.is_empty() {
            document["text"] = format!("{time}: {}\nNext: {}", record.message, problem.next).into();
        }
    } else if !record.service.is_empty() {
        document["service"] = record.service.as_str().into();
        document["state"] = record.state.as_str().into();
        document["healthy"] = record.healthy.into();
        document["desired"] = record.desired.into();
        document["deployment"] = record.deployment.as_deref().into();
    }
    for place in PLACEHOLDERS {
        if document.get(place).is_none() {
            document[place] = Value::Null;
        }
    }
    document
}

#[cfg(test)]
mod tests {
    use super::super::template::PROBLEM_PLACEHOLDERS;
    use super::*;

    #[test]
    fn the_document_of_a_problem_adds_its_placeholders() {
        let record = ServiceNotification {
            problem: Some(Default::default()),
            ..ServiceNotification::default()
        };
        let document = document("1", &record);
        assert!(
            PROBLEM_PLACEHOLDERS
                .iter()
                .all(|it| !document[it].is_null())
        );
        let keys = document.as_object().unwrap().len();
        assert_eq!(keys, PLACEHOLDERS.len() + PROBLEM_PLACEHOLDERS.len());
    }

    #[test]
    fn the_document_has_a_key_for_each_placeholder() {
        let document = document("1", &ServiceNotification::default());
        assert_eq!(document.as_object().unwrap().len(), PLACEHOLDERS.len());
    }
}
