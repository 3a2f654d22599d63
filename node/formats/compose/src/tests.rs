//! Loads and translates projects in memory.

mod loading;
mod mounts;
mod traefik;
mod translation;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;
use shoal_document::Diagnostic;

use crate::{Context, Report, Request, Translation, load, translate};

struct Outcome {
    model: Value,
    /// The table `service`.
    native: Value,
    translation: Option<Translation>,
    errors: String,
    warnings: String,
}

/// Reads /shop/compose.yaml. `keys` continues its service `a`, whose keys are indented by two spaces.
fn read(keys: &str, others: &[(&str, &str)]) -> Outcome {
    read_in(&Context::default(), keys, others)
}

fn read_in(context: &Context, keys: &str, others: &[(&str, &str)]) -> Outcome {
    let text = format!("services:\n a:\n  image: i\n  {keys}");
    let all = [("compose.yaml", text.as_str())]
        .into_iter()
        .chain(others.iter().copied());
    let files: BTreeMap<PathBuf, Vec<u8>> = all
        .map(|(name, text)| (format!("/shop/{name}").into(), text.into()))
        .collect();
    let request = Request {
        files: vec!["/shop/compose.yaml".into()],
        environment: [("GIVEN".to_owned(), "caller".to_owned())].into(),
        ..Request::default()
    };
    let mut report = Report::default();
    let project = load(&request, &files, &mut report);
    let translation = project
        .as_ref()
        .and_then(|it| translate(it, &files, context, &mut report));
    assert_eq!(translation.is_some(), report.errors.is_empty());
    let line = |it: &Diagnostic| {
        let (path, position) = report.locate(it.position);
        format!("{}:{position}: {}\n", path.display(), it.message)
    };
    Outcome {
        model: project.map(|it| it.to_json()).unwrap_or_default(),
        native: translation
            .as_ref()
            .map(|it| it.document.to_value()["service"].take())
            .unwrap_or_default(),
        translation,
        errors: report.errors.iter().map(line).collect(),
        warnings: report.warnings.iter().map(line).collect(),
    }
}

/// Asserts that `found` has the members of a YAML mapping, which is written without its braces.
#[track_caller]
fn assert_has(found: &Value, members: &str) {
    let expected = shoal_document::parse_compose(&format!("{{{members}}}")).unwrap();
    for (key, value) in expected[0].members().unwrap() {
        assert_eq!(found[key], value.to_value(), "`{key}` in {found}");
    }
}

#[test]
fn an_nfs_volume_is_mounted_unless_it_stays_local() {
    let keys = "volumes: ['d:/d']\nvolumes: {d: {driver_opts: {type: nfs4, o: 'addr=nas,ro,soft', device: 'other:/srv'}}}";
    let mounted = read(keys, &[]);
    let expected = "nfs: 'nas:/srv', nfs_options: ['vers=4', soft], read_only: true";
    assert_has(&mounted.native["shop/a"]["volumes"][0], expected);
    assert_eq!(mounted.warnings, "");
    let local = Context {
        local_volumes: ["d".to_owned()].into(),
        ..Context::default()
    };
    for context in [local, Context::earlier()] {
        let outcome = read_in(&context, keys, &[]);
        assert_has(&outcome.native["shop/a"]["volumes"][0], "source: d");
        assert!(outcome.warnings.contains("options are ignored"));
    }
}

#[test]
fn environment_files_from_a_variable_are_reported() {
    let path = PathBuf::from("/shop/compose.yaml");
    let files = BTreeMap::from([(path.clone(), b"services: {a: {image: i}}".to_vec())]);
    let request = Request {
        files: vec![path],
        environment: [("COMPOSE_ENV_FILES".to_owned(), "prod.env".to_owned())].into(),
        ..Request::default()
    };
    let mut report = Report::default();
    assert!(load(&request, &files, &mut report).is_some());
    assert!(report.warnings[0].message.contains("`--env-file`"));
    assert!(!report.warnings[0].code.fails_strict());
}
