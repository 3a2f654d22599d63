//! What is wrong with what a client sent, as Marathon tells it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::limits::{DETAILS, ITEMS_PER_REQUEST};

/// One thing that is wrong, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detail {
    /// Such as `/upgradeStrategy/minimumHealthCapacity`; `/` is the whole object.
    pub path: String,
    /// For people.
    pub error: String,
}

/// Why a document is refused. Source: 1.1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// It is no JSON.
    Syntax(String),
    /// There is nothing, or no object where one is expected.
    Shape(String),
    /// A value has the wrong type, or is missing.
    Types(Vec<Detail>),
    /// A rule is broken.
    Rules(Vec<Detail>),
    /// It makes no sense as a whole.
    Text(String),
    /// More than [`ITEMS_PER_REQUEST`].
    TooManyItems,
}

impl Problem {
    /// This one with another of the same document; what has a wrong type comes first, as nothing else can be said of it.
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

    /// The status of the answer.
    pub fn status(&self) -> u16 {
        match self {
            Problem::Syntax(_) | Problem::Shape(_) => 400,
            Problem::Types(_) | Problem::Rules(_) | Problem::Text(_) => 422,
            Problem::TooManyItems => 413,
        }
    }

    /// The body of the answer.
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

/// Reads a body.
///
/// # Errors
/// [`Problem::Syntax`], or [`Problem::Shape`] if there is nothing.
pub fn parse(body: &[u8]) -> Result<Value, Problem> {
    parse_as(body)
}

pub(crate) fn parse_as<'a, T: serde::Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err(Problem::Shape("the body is empty".to_owned()));
    }
    serde_json::from_slice(body).map_err(|error| Problem::Syntax(error.to_string()))
}
