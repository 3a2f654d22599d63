//! Generates the OpenAPI 3.1 document. `docs/openapi.json` is its committed copy.

mod agents;
mod chaos;
mod cluster;
mod deployments;
mod edge;
mod events;
mod images;
mod jobs;
mod kv;
mod members;
mod operation;
mod overview;
mod security;
mod services;
mod sso;
mod tasks;
mod volumes;

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

pub use operation::Operation;
use operation::Schemas;

/// The document as indented JSON.
pub static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

const DESCRIPTION: &str = "Every master serves these routes. Times are seconds since 1970. \
                           Clients must ignore fields that they do not know.";

/// All operations, by their tag.
pub fn operations() -> Vec<(&'static str, Vec<Operation>)> {
    vec![
        ("overview", overview::operations()),
        ("services", services::operations()),
        ("projects", services::of_projects()),
        ("deployments", deployments::operations()),
        ("images", images::operations()),
        ("volumes", volumes::operations()),
        ("jobs", jobs::operations()),
        ("tasks", tasks::operations()),
        ("agents", agents::operations()),
        ("edge", edge::operations()),
        ("chaos", chaos::operations()),
        ("kv", kv::operations()),
        ("cluster", cluster::operations()),
        ("members", members::operations()),
        ("security", security::operations()),
        ("sso", sso::operations()),
        ("events", events::operations()),
    ]
}

fn document() -> Value {
    let (mut paths, mut schemas) = (Map::new(), Schemas::new());
    for (tag, operations) in operations() {
        for operation in operations {
            let path = paths.entry(operation.path()).or_insert_with(|| json!({}));
            path[operation.method().to_ascii_lowercase()] = operation.describe(tag, &mut schemas);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Shoal",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }, { "password": [] }, {}],
        "paths": paths,
        "components": {
            "schemas": schemas.finish(),
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "password": { "type": "http", "scheme": "basic" },
            },
        },
    })
}
