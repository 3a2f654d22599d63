//! Reads the typed documents that the API returns.

use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_host::failure::{Exit, Failure};

/// Converts a response to its type.
pub(crate) fn parse<T: DeserializeOwned>(document: Value) -> Result<T, Failure> {
    serde_json::from_value(document).map_err(|error| {
        let why = format!("cannot read the response: {error}");
        Failure::new(
            Exit::Failed,
            why,
            "use the same release of `shoal` as the node",
        )
    })
}
