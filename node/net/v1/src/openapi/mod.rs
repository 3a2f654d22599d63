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
    let mut reviewed = Vec::new();
    for (tag, operations) in operations() {
        let operations = Vec::from_iter(operations.into_iter().map(Operation::with_consents));
        let dry_runs = operations
            .iter()
            .filter(|it| it.is_reviewed())
            .map(Operation::dry_run);
        for operation in operations.iter().cloned().chain(dry_runs) {
            let described = operation.describe(tag, &mut schemas);
            let result = described.pointer("/responses/200/content/application~1json/schema/$ref");
            reviewed.extend(result.filter(|_| operation.is_reviewed()).cloned());
            let path = paths.entry(operation.path()).or_insert_with(|| json!({}));
            path[operation.method().to_ascii_lowercase()] = described;
        }
    }
    // A result keeps the name of its schema, by which generated clients know it.
    let mut schemas = schemas.finish();
    let mut findings = schemas["DryRun"]["properties"]["findings"].clone();
    findings["description"] = "In the response to a change, its consequences.".into();
    for name in reviewed
        .iter()
        .filter_map(|it| it.as_str()?.rsplit('/').next())
    {
        let properties = schemas[name]["properties"]
            .as_object_mut()
            .expect("a result is an object");
        properties
            .entry("findings")
            .or_insert_with(|| findings.clone());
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
            "schemas": schemas,
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "password": { "type": "http", "scheme": "basic" },
            },
        },
    })
}
