//! `shoal why`: why a service, a job or a task is pending, or why a framework gets no offers.

mod framework;
mod service;

use serde::Deserialize;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::placement::Placement;
use shoal_v1::status::JobStatus;

use crate::flags::WhyFlags;
use crate::names::{self, Kind};
use crate::output::{OutputForm, print_json, print_text};
use crate::status::{self, Page};
use crate::style::Style;

/// `shoal why`.
///
/// # Errors
/// The name is unknown or ambiguous, its task is not pending, or a request fails.
pub fn why(client: &Client, form: OutputForm, flags: &WhyFlags) -> Result<(), Failure> {
    let document = find(client, &flags.name)?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    if let Ok(job) = JobStatus::deserialize(&document) {
        let mut page = Page::new(Style::stdout());
        status::job(&mut page, &job);
        return print_text(&page.finish());
    }
    print_text(&match document["service"].is_string() {
        true => service::describe(&document),
        false => framework::describe(&document),
    })
}

/// An exact name wins. The resolver handles `NAME:INDEX` and prefixes of task ids.
fn find(client: &Client, name: &str) -> Result<Value, Failure> {
    let get = |name: &str| client.get(&format!("/shoal/v1/why/{}", encode(name)));
    let unknown = match get(name) {
        Err(failure) if failure.exit == Exit::NotFound => failure,
        found => return found,
    };
    match names::resolve(client, name) {
        Ok(Some(resolved)) if resolved.kind == Kind::Job => get(&resolved.qualified()),
        Ok(Some(resolved)) => get(&resolved.name),
        Err(failure) if failure.exit == Exit::NotFound && name.starts_with('/') => Err(unknown),
        Ok(None) => Err(unknown),
        Err(failure) => Err(failure),
    }
}

/// The analysis in a service's or a task's document. A master of release 0.1.0 sends none.
fn placement_in(document: &Value) -> Option<Placement> {
    Placement::deserialize(&document["placement"]).ok()
}
