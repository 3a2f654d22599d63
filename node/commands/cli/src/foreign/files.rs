//! Applies files in Marathon's and Chronos' formats.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use super::services::{change, path_of};
use crate::definitions::{Definition, Kind};

/// The flags of `shoal apply` that the master needs.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// `--force`.
    pub force: bool,
    /// `--indexes`.
    pub indexes: Option<&'a str>,
    /// `--canaries`.
    pub stops: Option<&'a str>,
}

/// Whether a group exists. Marathon's files can define one that has no services.
pub fn has_group(client: &Client, id: &str) -> Result<bool, Failure> {
    Ok(crate::response::found(client.get(&format!("/v2/groups/{}", path_of(id))))?.is_some())
}

/// Saves a definition, and returns its JSON output.
pub fn submit(client: &Client, one: &Definition, options: Options<'_>) -> Result<Value, Failure> {
    let mut document = one.document.clone();
    let route = match one.kind {
        Kind::Job => {
            client.post("/v1/scheduler/iso8601?apply=true", &document)?;
            return Ok(json!({}));
        }
        Kind::Lane => unreachable!("a lane has a native definition"),
        Kind::Group => "/v2/groups?".to_owned(),
        Kind::Pod => format!("/v2/pods/{}?", path_of(&one.name)),
        Kind::App => format!("/v2/apps/{}?partialUpdate=false&", path_of(&one.name)),
    };
    let guarded = one.rolls_back();
    let mut path = format!("{route}skipUnchanged=true&replaceFailing=true&autoRollback={guarded}");
    if let Some(indexes) = options.indexes {
        path += &format!("&indexes={}", encode(indexes));
    }
    if let Some(stops) = options.stops {
        stop_at(&mut document, stops);
    }
    change(client, "PUT", &path, Some(&document), options.force)
}

/// Whether a document is a group.
pub fn is_group(value: &Value) -> bool {
    let mut members = ["apps", "groups", "pods"].iter();
    members.any(|key| value.get(key).is_some())
}

/// Replaces the canary steps of all services in a document.
fn stop_at(document: &mut Value, stops: &str) {
    if is_group(document) {
        for key in ["apps", "groups", "pods"] {
            let below = document.get_mut(key).and_then(Value::as_array_mut);
            for one in below.into_iter().flatten() {
                stop_at(one, stops);
            }
        }
        return;
    }
    let Some(fields) = document.as_object_mut() else {
        return;
    };
    let update = fields.entry("update").or_insert_with(|| json!({}));
    // The master refuses an `update` that is not an object.
    if let Some(update) = update.as_object_mut() {
        update.insert("stops".to_owned(), json!(stops));
    }
}

#[cfg(test)]
mod tests {
    use shoal_marathon::App;

    use super::*;

    #[test]
    fn a_relative_id_is_resolved_in_a_path() {
        assert_eq!(path_of("./shop/old/../a b"), "shop/a%20b");
    }

    #[test]
    fn the_flag_replaces_the_canary_steps() {
        assert_eq!(path_of("/a b//c/"), "a%20b/c");
        let read = |app: &Value| App::read_named(app.as_object().unwrap()).unwrap();
        let mut app = json!({ "id": "/a", "cmd": "x", "update": { "stops": [9], "batch": 1 } });
        stop_at(&mut app, "1,25%");
        let update = json!({ "stops": [1, "25%"], "batch": 1 });
        let same = json!({ "id": "/a", "cmd": "x", "update": update });
        assert_eq!(read(&app).spec.trial, read(&same).spec.trial);
        let pods = json!([{ "id": "b" }]);
        let mut group = json!({ "id": "/shop", "groups": [{ "id": "a", "pods": pods }] });
        stop_at(&mut group, "2");
        let pod = json!({ "id": "b", "update": { "stops": "2" } });
        assert_eq!(group["groups"][0], json!({ "id": "a", "pods": [pod] }));
    }
}
