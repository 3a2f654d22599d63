//! Converts between JSON and the types of the API.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_v1::responses::SlowResult;

/// A slow operation reports its error in the body of a successful response.
pub(crate) fn parse_slow<T: DeserializeOwned>(document: Value) -> Result<T, Failure> {
    match parse(document)? {
        SlowResult::Done(result) => Ok(result),
        SlowResult::Failed(body) => {
            let code = ErrorCode::named(&body.code).unwrap_or(ErrorCode::Failed);
            Err(Failure::new(Exit::Failed, body.error, body.hint).with_code(code))
        }
    }
}

/// Turns "not found" into `None`.
pub(crate) fn found<T>(response: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match response {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        response => response.map(Some),
    }
}

/// Converts a response to its type.
pub(crate) fn parse<T: DeserializeOwned>(document: Value) -> Result<T, Failure> {
    serde_json::from_value(document).map_err(|error| unreadable(&error))
}

/// Reads a response as its type, and leaves the response for `-o json`.
///
/// # Errors
/// The response does not have that type.
pub fn read<T: DeserializeOwned>(document: &Value) -> Result<T, Failure> {
    T::deserialize(document).map_err(|error| unreadable(&error))
}

/// Converts a request body or a document to JSON.
pub fn to_json(document: &impl Serialize) -> Value {
    serde_json::to_value(document).expect("a document is plain data")
}

fn unreadable(error: &serde_json::Error) -> Failure {
    let why = format!("cannot read the response: {error}");
    let hint = "use the same release of `shoal` as the node";
    Failure::new(Exit::Failed, why, hint)
}
