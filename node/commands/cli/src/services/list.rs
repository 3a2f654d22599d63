//! `shoal services`.

use std::collections::BTreeMap;

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::published::{self, Published};
use shoal_v1::scaling::{self, AutoscalingList};
use shoal_v1::services::{PATH, ServiceDetails, ServiceList};

use super::wait;
use crate::foreign::{self, old_master};
use crate::output::{ColumnOf, OutputForm, optional, print_json, print_text, table};
use crate::response::{found, parse};

#[derive(Default)]
struct Row {
    id: String,
    details: ServiceDetails,
    scaling: Option<String>,
    update: Option<String>,
    /// The ports that accept connections.
    ports: Vec<String>,
    address: Option<String>,
}

/// The services that the caller can see, by id.
pub(super) fn fetch(client: &Client) -> Result<BTreeMap<String, ServiceDetails>, Failure> {
    let list = found(client.get(PATH))?
        .map(parse::<ServiceList>)
        .transpose()?;
    let all = list.and_then(|list| {
        list.services
            .into_iter()
            .map(|it| Some((it.summary.service, it.details?)))
            .collect()
    });
    all.map_or_else(|| old_master::services(client), Ok)
}

pub(super) fn services(client: &Client, form: OutputForm) -> Result<(), Failure> {
    if form == OutputForm::Json {
        return print_json(&foreign::services::list(client)?);
    }
    // This read needs a leader, so it moves the client past a master that would list its stale copy of the services.
    let autoscaled: AutoscalingList = parse(client.get(scaling::PATH)?)?;
    let row = |(id, details): (String, _)| {
        (
            id.clone(),
            Row {
                id,
                details,
                ..Row::default()
            },
        )
    };
    let mut rows = BTreeMap::from_iter(fetch(client)?.into_iter().map(row));
    for one in autoscaled.services {
        if let Some(row) = rows.get_mut(&one.service) {
            row.scaling = Some(super::scaling::brief(&one));
        }
    }
    for one in wait::rollouts(client, None)?.into_iter().flatten() {
        if let Some(row) = rows.get_mut(&one.service) {
            let partial = one.indexes.map(|indexes| format!("partial: {indexes}"));
            row.update = partial.or(one.rolled_back.then(|| "rolled back".to_owned()));
        }
    }
    if let Some(document) = found(client.get(&format!("{}?unpublished=true", published::PATH)))? {
        add_ports(&parse(document)?, &mut rows);
    }
    print_text(&describe(&Vec::from_iter(rows.into_values())))
}

fn add_ports(all: &Published, rows: &mut BTreeMap<String, Row>) {
    let published = all
        .ports
        .iter()
        .map(|it| (&it.service, it.port, it.addresses.first()));
    let others = all
        .unpublished
        .iter()
        .map(|it| (&it.service, it.port, Some(&it.address)));
    for (service, port, address) in published.chain(others) {
        if let Some(row) = rows.get_mut(service) {
            row.ports.push(port.to_string());
            row.address = row.address.take().or(address.cloned());
        }
    }
}

fn describe(rows: &[Row]) -> String {
    let column = ColumnOf::<Row>::new;
    let mut columns = vec![
        column("SERVICE", |row| row.id.clone()),
        column("RUNNING", |row| {
            format!("{}/{}", row.details.running, row.details.instances)
        }),
        column("SCALES", |row| optional(row.scaling.as_ref())),
        column("HEALTHY", |row| optional(row.details.passing)),
        column("PORTS", |row| row.ports.join(" ")),
        column("DEPLOYING", |row| {
            optional(row.details.deploying.then_some("yes"))
        }),
        column("UPDATE", |row| optional(row.update.as_ref())),
        column("LAST FAILURE", |row| {
            optional(row.details.last_failure.as_ref())
        }),
        column("ADDRESS", |row| optional(row.address.as_ref())),
    ];
    columns.retain(|it| {
        !matches!(it.heading, "SCALES" | "UPDATE" | "ADDRESS")
            || rows.iter().any(|row| !(it.cell)(row).is_empty())
    });
    table(rows, &columns)
}

#[cfg(test)]
mod tests {
    use shoal_v1::published::{InstancePort, PublishedPort};

    use super::*;

    #[test]
    fn a_row_shows_only_ports_that_accept_connections() {
        let published = Published {
            ports: vec![PublishedPort {
                service: "/web".to_owned(),
                port: 8080,
                addresses: vec!["a1:8080".to_owned(), "a2:8080".to_owned()],
                ..PublishedPort::default()
            }],
            total: 1,
            unpublished: vec![InstancePort {
                service: "/db".to_owned(),
                port: 31_000,
                address: "a2:31000".to_owned(),
            }],
        };
        let mut rows =
            BTreeMap::from(["/web", "/db", "/stopped"].map(|id| (id.to_owned(), Row::default())));
        add_ports(&published, &mut rows);
        let cells =
            |row: &Row| format!("{} {}", row.ports.join(" "), optional(row.address.as_ref()));
        assert_eq!(
            Vec::from_iter(rows.values().map(cells)),
            ["31000 a2:31000", " ", "8080 a1:8080"]
        );
        let text = describe(&Vec::from_iter(rows.into_values()));
        assert!(
            text.contains("ADDRESS") && !text.contains("SCALES"),
            "{text}"
        );
    }
}
