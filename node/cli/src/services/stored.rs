//! The stored definitions of services, which differ from what Marathon's API shows: it adds assigned ports and defaults.

use std::path::PathBuf;

use serde_json::{Map, Value, json};
use shoal_client::client::Client;
use shoal_client::rollouts::{DEFINITIONS_PATH, StoredDefinition};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::{App, absolute, resolve, stored};

use super::{diff, pods, wait};
use crate::definitions::{self, Definition, Kind, Warnings};
use crate::output::text_at;

/// Reads files, and prepares the exported definitions among them.
pub(super) fn load(
    client: &Client,
    paths: &[PathBuf],
    warnings: Warnings,
) -> Result<Vec<Definition>, Failure> {
    let mut definitions = definitions::load(paths, warnings)?;
    for one in &mut definitions {
        restore_exports(client, "", one.kind, &mut one.document)?;
    }
    Ok(definitions)
}

/// Turns "not found" into `None`.
pub(super) fn found<T>(response: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match response {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        response => response.map(Some),
    }
}

/// The stored definition of the service that `wanted` would replace, with its `instances`.
pub(super) fn current(client: &Client, wanted: &App) -> Result<Option<Value>, Failure> {
    let id = wanted.id.as_str();
    if let Some(response) = found(client.get(&format!("{DEFINITIONS_PATH}/{}", encode(id))))? {
        let StoredDefinition {
            mut definition,
            instances,
        } = wait::parse(response)?;
        definition.insert("instances".to_owned(), json!(instances));
        return Ok(Some(Value::Object(definition)));
    }
    // A master of release 0.1 lacks that route. It shows the stored definition with the assigned ports.
    let shown = found(pods::version(client, id, None))?;
    Ok(shown.map(|shown| without_assigned_ports(&shown, wanted)))
}

fn without_assigned_ports(shown: &Value, wanted: &App) -> Value {
    let mut definition = Value::Object(diff::definition(shown));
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

/// Makes exported definitions, which have a `version`, fit for applying.
///
/// The API takes a `version` as a request to roll back, so it is removed. An export that still describes its service is
/// replaced by the stored definition, because writing the assigned ports and defaults would restart the instances.
fn restore_exports(
    client: &Client,
    group: &str,
    kind: Kind,
    document: &mut Value,
) -> Result<(), Failure> {
    let id = absolute(group, &text_at(document, "/id"));
    let Some(given) = document.as_object_mut().filter(|_| kind != Kind::Job) else {
        return Ok(());
    };
    let is_export = given.len() > 2 && given.remove("version").is_some();
    if kind == Kind::Group {
        for (key, kind) in Kind::MEMBERS {
            let members = given.get_mut(key).and_then(Value::as_array_mut);
            for member in members.into_iter().flatten() {
                restore_exports(client, &id, kind, member)?;
            }
        }
        return Ok(());
    }
    let parse = |given: &Map<String, Value>| kind.parse(resolve("", &id).ok()?, given).ok();
    if is_export
        && let Some(exported) = parse(given)
        && let Some(Value::Object(shown)) = found(pods::version(client, &id, None))?
        && parse(&shown).is_some_and(|shown| unlabelled(&shown) == unlabelled(&exported))
        && let Some(Value::Object(mut definition)) = current(client, &exported)?
    {
        // These are shown as they are stored, and a change of them alone need not restart anything.
        for key in ["id", "instances", "scaling", "labels"] {
            definition.remove(key);
        }
        given.retain(|key, _| matches!(key.as_str(), "id" | "instances" | "scaling"));
        given.extend(stored(&exported.spec).remove_entry("labels"));
        given.extend(definition);
    }
    Ok(())
}

fn unlabelled(app: &App) -> Map<String, Value> {
    let mut definition = stored(&app.spec);
    definition.remove("labels");
    definition
}

#[cfg(test)]
mod tests {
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
        let definition = Value::Object(stored(&app.spec));
        let mut shown = definition.clone();
        shown["container"]["portMappings"][0]["servicePort"] = json!(10_000);
        assert_eq!(without_assigned_ports(&shown, &app), definition);
    }
}
