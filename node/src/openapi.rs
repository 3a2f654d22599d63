//! Checks the OpenAPI document against the route table, and against its committed copy.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;
use shoal_serve_core::route;
use shoal_v1::openapi::{DOCUMENT, operations};

#[test]
fn each_route_has_one_operation_and_each_operation_a_route() {
    let mut routed = BTreeSet::new();
    for (door, path) in route::paths().filter(|(_, path)| path.starts_with("/shoal/v1/")) {
        let methods = route::route(door, &path).unwrap().route.methods;
        routed.extend(methods.iter().map(|method| format!("{method} {path}")));
    }
    let mut documented = BTreeSet::new();
    for operation in operations().into_iter().flat_map(|(_, area)| area) {
        let name = format!("{} {}", operation.method(), operation.path());
        assert!(documented.insert(name.clone()), "{name} is described twice");
    }
    let differing: Vec<_> = routed.symmetric_difference(&documented).collect();
    assert!(
        differing.is_empty(),
        "only in the route table, or only in node/net/v1/src/openapi: {differing:#?}"
    );
}

/// `schemars` appends a number to the second type of a name.
#[test]
fn no_two_types_share_a_schema_name() {
    let document: Value = serde_json::from_str(&DOCUMENT).unwrap();
    let schemas = document["components"]["schemas"].as_object().unwrap();
    let is_numbered = |name: &&String| {
        let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
        stem != name.as_str() && schemas.contains_key(stem)
    };
    let numbered: Vec<_> = schemas.keys().filter(is_numbered).collect();
    assert!(
        numbered.is_empty(),
        "rename these types, or use #[schemars(rename)]: {numbered:?}"
    );
}

#[test]
fn the_api_reference_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/openapi.json");
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        std::fs::write(&file, DOCUMENT.as_str()).unwrap();
    }
    assert!(
        std::fs::read_to_string(&file).is_ok_and(|written| written == *DOCUMENT),
        "docs/openapi.json is out of date: run `SHOAL_WRITE_REFERENCE=1 cargo test --lib reference`"
    );
}
