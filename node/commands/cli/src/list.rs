//! `shoal leader`, and the helpers of the commands that list.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::output::{OutputForm, print_json, print_text};

/// `shoal leader`.
///
/// # Errors
/// Any error of the API.
pub fn leader(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get("/shoal/v1/leader")?;
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => {
            let shoal_v1::quorum::Leader {
                name,
                id,
                http,
                peer,
                term,
                pid,
                ..
            } = crate::response::read(&document)?;
            print_text(&format!(
                "name  {name}\nid    {id}\nhttp  {http}\npeer  {peer}\nterm  {term}\npid   {pid}\n"
            ))
        }
    }
}

/// Appends the query parameters that have a value to a path.
pub fn filtered(path: &str, parameters: &[(&str, &Option<String>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| {
        let value = value.as_deref()?;
        Some(format!("{name}={}", encode(value)))
    });
    let given: Vec<String> = given.collect();
    match given.is_empty() {
        true => path.to_owned(),
        false => format!("{path}?{}", given.join("&")),
    }
}

/// Prints the API's response as JSON, or one line of text.
pub fn confirm(form: OutputForm, document: &Value, line: &str) -> Result<(), Failure> {
    match form {
        OutputForm::Json => print_json(document),
        OutputForm::Table => print_text(line),
    }
}
