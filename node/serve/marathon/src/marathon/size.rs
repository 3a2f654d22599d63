//! Bounds the memory of a request: the shape of each definition, and the size of all of them together.

use http::StatusCode;
use serde_json::{Map, Value};
use shoal_api::ServiceSpec;
use shoal_http::bounds::Bounds;
use shoal_http::reply::Reply;
use shoal_marathon::{Problem, parse};
use shoal_master::Refused;
use shoal_master::limits::ASKED_BYTES;

use super::{refused, told};
use crate::limits::DEFINITIONS_BYTES;

/// Parses a body, or one definition in it; `name` is what a refusal calls it.
pub(super) fn document(name: &str, text: &[u8]) -> Result<Value, Box<Reply>> {
    let checked = Bounds::DOCUMENT.check(text);
    checked.map_err(|excess| too_large(&format!("{name} has {excess}")))?;
    parse(text).map_err(|problem| refused(&problem))
}

/// A [`document`] that must be an object.
pub(super) fn object(name: &str, text: &[u8]) -> Result<Map<String, Value>, Box<Reply>> {
    match document(name, text)? {
        Value::Object(object) => Ok(object),
        _ => Err(no_object()),
    }
}

pub(super) fn no_object() -> Box<Reply> {
    refused(&Problem::Shape("expected an object".to_owned()))
}

/// The running size of the definitions in one change.
#[derive(Debug, Default)]
pub(super) struct Size {
    definitions: usize,
    encoded: usize,
}

impl Size {
    /// Adds a definition, and refuses the change as soon as it cannot fit into one ledger write.
    pub(super) fn add(&mut self, spec: &ServiceSpec) -> Result<(), Box<Reply>> {
        self.definitions += spec.definition.len();
        if self.definitions > DEFINITIONS_BYTES {
            return Err(too_large(&format!(
                "these definitions, with their defaults, exceed the limit of {DEFINITIONS_BYTES} bytes for one change; \
                 split them into several requests"
            )));
        }
        // A string that a spec shares is encoded once per use, so the encoding can be far longer than the definition.
        self.encoded += postcard::serialized_size(spec).expect("a spec is serializable");
        match self.encoded > ASKED_BYTES {
            true => Err(too_large(&Refused::TooLarge.to_string())),
            false => Ok(()),
        }
    }
}

fn too_large(why: &str) -> Box<Reply> {
    Box::new(told(StatusCode::PAYLOAD_TOO_LARGE, why))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_marathon::App;

    use super::*;

    #[test]
    fn a_short_definition_with_a_long_encoding_is_refused() {
        let app = |uses: usize| {
            let env = (0..uses).map(|number| (format!("V{number}"), json!({ "secret": "s" })));
            let app = json!({
                "id": "/a", "cmd": "x", "env": Map::from_iter(env),
                "secrets": { "s": { "source": "x".repeat(100_000) } },
            });
            App::read_named(app.as_object().unwrap()).unwrap().spec
        };
        assert!(Size::default().add(&app(100)).is_ok());
        let refusal = Size::default().add(&app(200)).unwrap_err();
        assert_eq!(refusal.status(), StatusCode::PAYLOAD_TOO_LARGE);
    }
}
