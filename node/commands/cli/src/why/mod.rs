//! `shoal why`: why a service, a job or a task is pending, or why a framework gets no offers.

mod framework;
mod service;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::status::Detail;
use shoal_v1::why::{Diagnosis, PATH, ServiceDiagnosis};

use crate::flags::WhyFlags;
use crate::group::Group;
use crate::names::{self, Kind};
use crate::output::style::Style;
use crate::output::{OutputForm, print_json, print_text, printable};
use crate::response::parse;
use crate::status::{self, Page};

/// `shoal why`.
///
/// # Errors
/// The name is unknown or ambiguous, its task is not pending, or a request fails.
pub fn why(client: &Client, form: OutputForm, flags: &WhyFlags) -> Result<(), Failure> {
    let document = match find(client, &flags.name) {
        Ok(document) => document,
        Err(failure) => {
            return of_group(client, form, &Group::instead(client, &flags.name, failure)?);
        }
    };
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => print_text(&describe(client, document)?),
    }
}

fn of_group(client: &Client, form: OutputForm, group: &Group) -> Result<(), Failure> {
    let members = group.members().map(|name| find(client, name));
    let members = members.collect::<Result<Vec<_>, _>>()?;
    if form == OutputForm::Json {
        return print_json(&json!({ "members": members }));
    }
    let texts = members.into_iter().map(|it| describe(client, it));
    print_text(&texts.collect::<Result<Vec<_>, _>>()?.join("\n"))?;
    print_text(&crate::site_rollouts::summary(&group.rollouts))
}

fn describe(client: &Client, document: Value) -> Result<String, Failure> {
    Ok(match parse(document)? {
        Diagnosis::Service(service) => {
            service::describe(&service) + &failing_checks(client, &service).unwrap_or_default()
        }
        Diagnosis::Framework(framework) => framework::describe(&framework),
        Diagnosis::Job(job) => {
            let mut page = Page::new(Style::stdout());
            status::job(&mut page, &job);
            page.finish()
        }
    })
}

/// A line for each instance that fails a check. `None` if there is none, or the master has no status route.
fn failing_checks(client: &Client, service: &ServiceDiagnosis) -> Option<String> {
    if service.not_serving == 0 {
        return None;
    }
    let path = format!("{}/{}", shoal_v1::status::PATH, encode(&service.service));
    let detail: Detail = parse(client.get(&path).ok()?).ok()?;
    let lines = detail.service?.instances.into_iter().filter_map(|one| {
        let name = one.index.map_or(one.id, |index| index.to_string());
        Some(printable(&format!("instance {name}: {}", one.check_failure?)) + "\n")
    });
    Some(lines.collect())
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
