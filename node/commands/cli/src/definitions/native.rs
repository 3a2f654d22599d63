//! Turns the objects of a file in the native format into definitions.

use std::path::Path;

use serde_json::{Value, json};
use shoal_document::Node;
use shoal_host::text;
use shoal_spec::read::{self, Variables};
use shoal_workload::Workload;

use super::report::Findings;
use super::{Definition, Kind};
use crate::limits::DEFINITION_FILE_BYTES;
use crate::output::text_at;

/// Reads the native documents of `file`. The `source` of a template is relative to the directory of that file.
pub(super) fn read(
    file: &str,
    documents: Vec<Node>,
    variables: &mut Variables,
    findings: &mut Findings,
) -> Vec<Definition> {
    let source = |name: &str| source(Path::new(file), name);
    let objects = read::read(documents, variables, &source, &mut findings.errors);
    objects
        .into_iter()
        .map(|it| definition(format!("{file}:{}", it.position), it))
        .collect()
}

/// The text of a file that `file` names.
pub(super) fn source(file: &Path, name: &str) -> Result<String, String> {
    let path = file.with_file_name("").join(name);
    let text = text::read_file(&path, DEFINITION_FILE_BYTES);
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

pub(super) fn definition(origin: String, object: read::Object) -> Definition {
    let name = object.sites.as_ref().map_or(&object.name, |it| &it.name);
    let (kind, key, document) = match &object.spec {
        Workload::Lane(lane) => (
            Kind::Lane,
            "/lane",
            json!({ "lane": name, "definition": lane }),
        ),
        Workload::Job(job) => (
            Kind::Job,
            "/name",
            Value::Object(shoal_chronos::render(name, job)),
        ),
        Workload::Service(service) => {
            let kind = if service.is_pod() {
                Kind::Pod
            } else {
                Kind::App
            };
            (
                kind,
                "/id",
                Value::Object(shoal_marathon::render(name, service)),
            )
        }
    };
    Definition {
        kind,
        name: text_at(&document, key),
        document,
        origin,
        project: None,
        native: Some(object.spec),
        sites: object.sites,
        rolls_back: true,
    }
}
