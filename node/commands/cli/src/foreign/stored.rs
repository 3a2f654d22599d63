//! The stored definitions of services, which differ from what Marathon's API shows: it adds assigned ports and defaults.

use serde_json::{Value, json};
use shoal_api::extension::Extension;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_marathon::{App, keep_equivalent, with_defaults};
use shoal_v1::rollouts::{DEFINITIONS_PATH, StoredDefinition};

use super::services;
use crate::definitions::{Definition, Kind};
use crate::response::found;

/// The definition of the service that `wanted` would replace, with Marathon's defaults and its `instances`.
///
/// If `wanted` only spells that definition differently, it is given the stored spelling, as the master would do.
pub(super) fn current(
    client: &Client,
    wanted: &mut App,
    file: &Definition,
) -> Result<Option<Value>, Failure> {
    let id = wanted.id.as_str();
    if let Some(response) = found(client.get(&format!("{DEFINITIONS_PATH}/{}", encode(id))))? {
        let mut stored: StoredDefinition = crate::response::parse(response)?;
        if file.native.is_none() {
            // The master keeps the native-only fields, so they are no difference.
            stored.definition.remove(Extension::KEY);
        }
        let kind = match stored.definition.contains_key("containers") {
            true => Kind::Pod,
            false => Kind::App,
        };
        if let Ok(mut old) = kind.parse(wanted.id.clone(), &stored.definition) {
            for (port, number) in old.spec.ports.iter_mut().zip(stored.ports) {
                port.port = number;
            }
            if file.native.is_some() {
                shoal_spec::export::keep_equivalent(&wanted.id, &old.spec, &mut wanted.spec);
            }
            keep_equivalent(&old.spec, &mut wanted.spec);
        }
        let mut definition = with_defaults(stored.definition);
        definition.insert("instances".to_owned(), json!(stored.instances));
        return Ok(Some(Value::Object(definition)));
    }
    // A master of release 0.1 lacks that route. It shows the stored definition with the assigned ports.
    let shown = found(services::version(client, id, None))?;
    Ok(shown.map(|shown| without_assigned_ports(&shown, wanted)))
}

fn without_assigned_ports(shown: &Value, wanted: &App) -> Value {
    let mut definition = Value::Object(services::definition(shown));
    let ports = wanted.spec.ports.iter().enumerate();
    for (index, _) in ports.filter(|(_, port)| port.port == 0) {
        for pointer in [
            format!("/portDefinitions/{index}/port"),
            format!("/container/portMappings/{index}/servicePort"),
        ] {
            if let Some(port) = definition.pointer_mut(&pointer) {
                *port = json!(0);
            }
        }
    }
    definition
}

#[cfg(test)]
mod tests {
    use shoal_marathon::stored;

    use super::*;

    #[test]
    fn a_service_port_that_an_old_master_assigned_is_no_change() {
        let mappings =
            json!([{ "containerPort": 80 }, { "containerPort": 81, "servicePort": 9000 }]);
        let given = json!({
            "id": "/a", "cmd": "x", "networks": [{ "mode": "container/bridge" }],
            "container": { "portMappings": mappings },
        });
        let app = App::read_named(given.as_object().unwrap()).unwrap();
        let definition = Value::Object(with_defaults(stored(&app.spec)));
        let mut shown = definition.clone();
        shown["container"]["portMappings"][0]["servicePort"] = json!(10_000);
        assert_eq!(without_assigned_ports(&shown, &app), definition);
    }
}
