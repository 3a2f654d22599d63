//! The binary encoding of one resource. `Resources` validates the invariants of a list.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::resource::terms::Terms;
use crate::resource::{Amount, Range, Resource, Value};

/// A resource with terms is one more variant of its value, so resources without terms keep their original encoding.
#[derive(Serialize)]
enum Encoded<'a> {
    Scalar(&'a Amount),
    Ranges(&'a [Range]),
    Set(&'a [Arc<str>]),
    On(&'a Value, &'a Terms),
}

#[derive(Deserialize)]
enum Decoded {
    Scalar(Amount),
    Ranges(Vec<Range>),
    Set(Vec<Arc<str>>),
    On(Value, Arc<Terms>),
}

#[derive(Serialize)]
#[serde(rename = "Resource")]
struct EncodedResource<'a> {
    name: &'a str,
    value: Encoded<'a>,
}

#[derive(Deserialize)]
#[serde(rename = "Resource")]
struct DecodedResource {
    #[serde(deserialize_with = "crate::text::resource")]
    name: Arc<str>,
    value: Decoded,
}

impl Serialize for Resource {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value = match (&self.terms, &self.value) {
            (Some(terms), value) => Encoded::On(value, terms),
            (None, Value::Scalar(amount)) => Encoded::Scalar(amount),
            (None, Value::Ranges(ranges)) => Encoded::Ranges(ranges),
            (None, Value::Set(items)) => Encoded::Set(items),
        };
        let name = &*self.name;
        EncodedResource { name, value }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Resource {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Resource, D::Error> {
        let DecodedResource { name, value } = DecodedResource::deserialize(deserializer)?;
        let (value, terms) = match value {
            Decoded::Scalar(amount) => (Value::Scalar(amount), None),
            Decoded::Ranges(ranges) => (Value::Ranges(ranges), None),
            Decoded::Set(items) => (Value::Set(items), None),
            Decoded::On(value, terms) => (value, Some(terms)),
        };
        Ok(Resource { name, value, terms })
    }
}
