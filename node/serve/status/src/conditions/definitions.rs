//! The stored definitions that this master cannot decode.

use crate::conditions;
use shoal_v1::status::{Object, Problem, Severity};
use shoal_workload::Decoded;

use super::problem;

pub(super) fn unreadable(object: Object, definition: &Decoded) -> Option<Problem> {
    let (kind, name) = (object.kind.as_str(), &object.name);
    let message = format!(
        "this master cannot decode the definition of {kind} {name} ({}), so it ignores keys such as `publish` and \
         `snapshots`; upgrade the master, or apply the file again",
        definition.error()?
    );
    let next = "shoal upgrade status".to_owned();
    Some(Problem {
        kind: kind.to_owned(),
        ..problem(
            Severity::Error,
            conditions::DEFINITION_UNREADABLE,
            message,
            next,
        )
        .about(object)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_definition_with_an_unknown_key_is_a_problem() {
        let service = serde_json::from_str(r#"{"command": "true"}"#).unwrap();
        let (_, mut spec) = shoal_workload::compile::service("web", &service).unwrap();
        assert_eq!(
            unreadable(Object::service("/web"), &Decoded::of(&spec)),
            None
        );
        spec.definition = r#"{"workload":{"service":{"future":1}}}"#.into();
        let found = unreadable(Object::service("/web"), &Decoded::of(&spec)).unwrap();
        assert!(
            found
                .message
                .contains("service /web (unknown field `future`)")
        );
    }
}
