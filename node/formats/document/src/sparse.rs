//! Builds JSON objects in which an unset field is absent.

use serde_json::{Map, Value};

/// The fields of both objects. Those of `second` win.
pub fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}

/// The fields of an object, without nulls, empty lists and empty objects at any depth.
pub fn pruned(mut object: Value) -> Map<String, Value> {
    prune(&mut object);
    object
        .as_object_mut()
        .map(std::mem::take)
        .unwrap_or_default()
}

/// Returns whether anything is left.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Array(list) => {
            list.retain_mut(prune);
            !list.is_empty()
        }
        Value::Object(fields) => {
            fields.retain(|_, value| prune(value));
            !fields.is_empty()
        }
        scalar => !scalar.is_null(),
    }
}
