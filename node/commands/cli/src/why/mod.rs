//! `shoal why`: why a service, a job or a task is pending, or why a framework gets no offers.

mod framework;
mod service;

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::why::{Diagnosis, PATH};

use crate::flags::WhyFlags;
use crate::names::{self, Kind};
use crate::output::{OutputForm, print_json, print_text};
use crate::response::parse;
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
    print_text(&match parse(document)? {
        Diagnosis::Service(service) => service::describe(&service),
        Diagnosis::Framework(framework) => framework::describe(&framework),
        Diagnosis::Job(job) => {
            let mut page = Page::new(Style::stdout());
            status::job(&mut page, &job);
            page.finish()
        }
    })
}

/// An exact name wins. The resolver handles `NAME:INDEX` and prefixes of task ids.
fn find(client: &Client, name: &str) -> Result<Value, Failure> {
    let get = |name: &str| client.get(&format!("{PATH}/{}", encode(name)));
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
