//! `shoal plan --lose`: what would happen if some machines lost their power.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::consequences::{DataCopy, LOSS_PATH, Loss, LostData, LostService, Majority};
use shoal_v1::warning::{Class, Code};

use crate::foreign::old_master::lacks_route;
use crate::list::confirm;
use crate::output::page::span;
use crate::output::{ColumnOf, OutputForm, printable, report, table};
use crate::response::read;
use crate::review::{FailOn, too_old};

const SERVICES: [ColumnOf<LostService>; 4] = [
    ColumnOf::new("SERVICE", |row| row.service.clone()),
    ColumnOf::new("OUTCOME", |row| row.outcome.as_str().to_owned()),
    ColumnOf::new("INSTANCES", |row| {
        format!("{} of {}", row.after, row.before)
    }),
    ColumnOf::new("DETAIL", |row| row.detail.clone()),
];

const DATA: [ColumnOf<LostData>; 3] = [
    ColumnOf::new("DATA", |row| row.name.clone()),
    ColumnOf::new("AGENT", |row| row.agent.clone()),
    ColumnOf::new("NEWEST COPY", |row| {
        row.copy.as_ref().map_or_else(|| "none".to_owned(), copy)
    }),
];

fn copy(copy: &DataCopy) -> String {
    let place = copy.agent.as_ref().map_or_else(
        || "off-site backup".to_owned(),
        |it| format!("snapshot on {it}"),
    );
    format!("{place}, {} old", span(copy.age_seconds as f64))
}

fn majority(
    Majority {
        site,
        remaining,
        total,
        holds,
    }: &Majority,
) -> String {
    let subject = match (site, holds) {
        (None, true) => "The masters keep their".to_owned(),
        (None, false) => "The masters lose their".to_owned(),
        (Some(site), true) => format!("Site {} keeps its", printable(site)),
        (Some(site), false) => format!("Site {} loses its", printable(site)),
    };
    format!("{subject} majority, with {remaining} of {total}.\n")
}

/// The prediction as text.
pub fn describe(loss: &Loss) -> String {
    let mut text = format!("Without {}:\n\n", printable(&loss.machines.join(", ")));
    text += &match loss.services.is_empty() {
        true => "No service loses an instance.\n".to_owned(),
        false => table(&loss.services, &SERVICES),
    };
    text += "\n";
    text += &match loss.data.is_empty() {
        true => "No data is kept there.\n".to_owned(),
        false => table(&loss.data, &DATA),
    };
    text += "\n";
    text.extend(loss.majorities.iter().map(majority));
    text
}

/// The [`Loss`] of the machines that the selectors name.
///
/// # Errors
/// The API refuses, or lacks the route.
pub fn predict(client: &Client, selectors: &[String]) -> Result<Value, Failure> {
    client.get(&format!("{LOSS_PATH}/{}", encode(&selectors.join(","))))
}

pub(super) fn run(
    client: &Client,
    form: OutputForm,
    selectors: &[String],
    fail_on: &FailOn,
) -> Result<(), Failure> {
    let document = match predict(client, selectors) {
        Err(failure) if lacks_route(&failure) => return Err(too_old()),
        document => document?,
    };
    let loss: Loss = read(&document)?;
    confirm(form, &document, &describe(&loss))?;
    warn(&loss);
    fail_on.check(&loss.findings)
}

/// Prints the findings that the tables of [`describe`] do not show.
pub fn warn(loss: &Loss) {
    let rest = loss.findings.iter().filter(|it| {
        it.class == Class::Connections
            || [Code::CannotStart, Code::HostDirectoryLeft].contains(&it.code)
    });
    report(rest.cloned());
}
