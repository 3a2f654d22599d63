//! The PORTS and ADDRESS columns of `shoal services`: where each service accepts connections.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::published::{PATH, Published};

use crate::output::{Column, text_at};
use crate::response::parse;

pub(super) const COLUMN: Column = Column {
    heading: "ADDRESS",
    cell: |row| text_at(row, "/address"),
};

/// Replaces the service ports in each row, on which nothing listens, by reachable ones. Returns whether a row has an
/// address. With a master of release 0.1.0 the rows stay as they are.
pub(super) fn join(client: &Client, apps: &mut Value) -> Result<bool, Failure> {
    let published = match client.get(&format!("{PATH}?unpublished=true")) {
        Ok(document) => parse(document)?,
        Err(failure) if failure.exit == Exit::NotFound => return Ok(false),
        Err(failure) => return Err(failure),
    };
    Ok(fill(&published, apps))
}

fn fill(published: &Published, apps: &mut Value) -> bool {
    let mut found: BTreeMap<&str, Vec<(u16, Option<&String>)>> = BTreeMap::new();
    for it in &published.ports {
        let ports = found.entry(&it.service).or_default();
        ports.push((it.port, it.addresses.first()));
    }
    for it in &published.unpublished {
        let ports = found.entry(&it.service).or_default();
        ports.push((it.port, Some(&it.address)));
    }
    let mut has_address = false;
    for row in apps["apps"].as_array_mut().into_iter().flatten() {
        let ports = found.remove(&*text_at(row, "/id")).unwrap_or_default();
        let address = ports.iter().find_map(|(_, address)| *address);
        has_address |= address.is_some();
        row["address"] = json!(address);
        row["portDefinitions"] = ports.iter().map(|it| json!({ "port": it.0 })).collect();
    }
    has_address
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
        let row = |id| json!({ "id": id, "portDefinitions": [{ "port": 10_000 }] });
        let mut apps = json!({ "apps": [row("/web"), row("/db"), row("/stopped")] });
        assert!(fill(&published, &mut apps));
        let expected = json!([
            { "id": "/web", "portDefinitions": [{ "port": 8080 }], "address": "a1:8080" },
            { "id": "/db", "portDefinitions": [{ "port": 31_000 }], "address": "a2:31000" },
            { "id": "/stopped", "portDefinitions": [], "address": null },
        ]);
        assert_eq!(apps["apps"], expected);
    }
}
