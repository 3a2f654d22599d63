//! Request errors in Marathon's format.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::limits::{DETAILS, ITEMS_PER_REQUEST};

/// One error, and its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detail {
    /// Such as `/upgradeStrategy/minimumHealthCapacity`; `/` is the whole object.
    pub path: String,
    /// The message.
    pub error: String,
}

/// Why a document is refused. Source: Marathon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The body is not JSON.
    Syntax(String),
    /// The body is empty, or an expected object is missing.
    Shape(String),
    /// A value has the wrong type, or is missing.
    Types(Vec<Detail>),
    /// A validation rule is violated.
    Rules(Vec<Detail>),
    /// The document is invalid as a whole.
    Text(String),
    /// More than [`ITEMS_PER_REQUEST`].
    TooManyItems,
}

impl Problem {
    /// Combines two problems of one document. Type errors take precedence, because such values
    /// cannot be validated.
    #[must_use]
    pub fn and(self, other: Problem) -> Problem {
        let joined = |mut all: Vec<Detail>, more: Vec<Detail>| {
            all.extend(more);
            all.truncate(DETAILS);
            all
        };
        match (self, other) {
            (Problem::Types(all), Problem::Types(more)) => Problem::Types(joined(all, more)),
            (Problem::Rules(all), Problem::Rules(more)) => Problem::Rules(joined(all, more)),
            (Problem::Rules(_), types @ Problem::Types(_)) => types,
            (first, _) => first,
        }
    }

    /// The HTTP status of the response.
    pub fn status(&self) -> u16 {
        match self {
            Problem::Syntax(_) | Problem::Shape(_) => 400,
            Problem::Types(_) | Problem::Rules(_) | Problem::Text(_) => 422,
            Problem::TooManyItems => 413,
        }
    }

    /// The body of the response.
    pub fn to_json(&self) -> Value {
        match self {
            Problem::Syntax(why) => json!({ "message": "Invalid JSON", "details": why }),
            Problem::Shape(why) => json!({
                "message": "Please specify data in JSON format",
                "details": why,
            }),
            Problem::Types(details) => json!({
                "message": "Invalid JSON",
                "details": by_path(details),
            }),
            Problem::Rules(details) => json!({
                "message": "Object is not valid",
                "details": by_path(details),
            }),
            Problem::Text(why) => json!({ "message": why }),
            Problem::TooManyItems => json!({ "message": format!(
                "the request has more than the limit of {ITEMS_PER_REQUEST} apps, pods, groups and group dependencies"
            ) }),
        }
    }
}

fn by_path(details: &[Detail]) -> Value {
    let mut paths: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for detail in details {
        paths.entry(&detail.path).or_default().push(&detail.error);
    }
    let rows = paths.iter();
    Value::from_iter(rows.map(|(path, errors)| json!({ "path": path, "errors": errors })))
}

/// Parses a request body.
///
/// # Errors
/// [`Problem::Syntax`], or [`Problem::Shape`] if it is empty.
pub fn parse(body: &[u8]) -> Result<Value, Problem> {
    parse_as(body)
}

pub(crate) fn parse_as<'a, T: serde::Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err(Problem::Shape("the body is empty".to_owned()));
    }
    serde_json::from_slice(body).map_err(|error| Problem::Syntax(error.to_string()))
}
