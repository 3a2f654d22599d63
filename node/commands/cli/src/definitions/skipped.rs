//! Finds definitions in the files that a directory on the command line does not stand for, so that `--prune` spares them.

use std::path::{Path, PathBuf};

use serde_json::Value;
use shoal_document::Format;
use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_v1::apply_sets::SetObject;
use shoal_v1::project_operations::Kind;

use super::sources;
use crate::limits::{DEFINITION_FILE_BYTES, SKIPPED_ENTRIES};

/// Those of the objects that a skipped file may define, each with that file.
///
/// # Errors
/// The directories cannot be searched completely.
pub(crate) fn defining(
    paths: &[PathBuf],
    mut objects: Vec<SetObject>,
) -> Result<Vec<(SetObject, PathBuf)>, Failure> {
    let mut pending = Vec::from_iter(paths.iter().filter(|it| it.is_dir()).cloned());
    let read = pending
        .iter()
        .flat_map(|it| sources::definitions_in(it).unwrap_or_default());
    let read = Vec::from_iter(
        read.chain(paths.iter().cloned())
            .flat_map(|it| it.canonicalize()),
    );
    let (mut found, mut entries) = (Vec::new(), 0);
    while let Some(directory) = pending.pop().filter(|_| !objects.is_empty()) {
        // This account cannot have applied a file that it cannot read, as in the directory of a database.
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            entries += 1;
            if entries > SKIPPED_ENTRIES {
                let error = format!(
                    "cannot prune: the directories have more than {SKIPPED_ENTRIES} entries, which may define objects of the set"
                );
                return Err(Failure::new(
                    Exit::Failed,
                    error,
                    "name the files, and not their directory",
                ));
            }
            if entry.file_type().is_ok_and(|it| it.is_dir()) {
                pending.extend((entry.file_name() != ".git").then_some(path));
            } else if let Some(format) = Format::of_path(&path)
                && path.is_file()
                && path.canonicalize().is_ok_and(|it| !read.contains(&it))
            {
                let own = take_defined(&path, format, &mut objects);
                found.extend(own.into_iter().map(|it| (it, path.clone())));
            }
        }
    }
    Ok(found)
}

/// A file that cannot be parsed counts as the definition of every name that it contains.
fn take_defined(path: &Path, format: Format, objects: &mut Vec<SetObject>) -> Vec<SetObject> {
    let text = text::read_file(path, DEFINITION_FILE_BYTES).unwrap_or_default();
    let plain = label(&text);
    let is_named = |it: &SetObject| plain.contains(&last_label(&it.name));
    if !objects.iter().any(is_named) {
        return Vec::new();
    }
    let documents = format
        .parse(&text)
        .map(|all| Vec::from_iter(all.iter().map(|it| it.to_value())));
    let is_defined = |own: &mut SetObject| match &documents {
        Ok(all) => all.iter().any(|it| defines(it, own)),
        Err(_) => is_named(own),
    };
    objects.extract_if(.., is_defined).collect()
}

/// Whether a document in the native, Compose, Marathon or Chronos format defines an object.
fn defines(document: &Value, object: &SetObject) -> bool {
    let is_own = |name: &str| name.trim_matches('/') == object.name.trim_matches('/');
    let keys = |table: &str| {
        document[table]
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys())
    };
    let is_in = |table: &str| keys(table).any(|it| is_own(it));
    let is_direct = match object.kind {
        Kind::Service | Kind::Volume => {
            is_in("service")
                || keys("services").any(|it| label(it) == last_label(&object.name))
                || document["id"].as_str().is_some_and(is_own)
        }
        Kind::Job => is_in("job") || document["name"].as_str().is_some_and(is_own),
        Kind::Lane => is_in("lane"),
    };
    is_direct
        || document
            .as_array()
            .into_iter()
            .flatten()
            .any(|it| defines(it, object))
}

/// A name as the id of a Compose service spells it.
fn label(name: &str) -> String {
    name.to_lowercase().replace(['_', '.'], "-")
}

fn last_label(name: &str) -> String {
    label(name.rsplit('/').next().unwrap_or(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_definition_in_a_skipped_file_spares_an_object() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("more")).unwrap();
        for (file, text) in [
            (
                "compose.yaml",
                "services: { web: { image: web, command: old } }",
            ),
            ("compose.prod.yaml", "services: { my_db: { image: db } }"),
            ("jobs.toml", "[job.backup]\ncommand = 'dump old'"),
            (
                "more/report.json",
                r#"[{ "name": "report", "command": "x" }]"#,
            ),
            ("more/broken.toml", "[service.'shop/cache'"),
        ] {
            std::fs::write(root.path().join(file), text).unwrap();
        }
        let objects = [
            "backup",
            "report",
            "old",
            "/shop/old",
            "/shop/my-db",
            "/shop/cache",
        ]
        .map(|name| SetObject {
            kind: if name.starts_with('/') {
                Kind::Service
            } else {
                Kind::Job
            },
            name: name.to_owned(),
        });
        let spared = |paths: &[PathBuf]| {
            let found = defining(paths, objects.to_vec()).unwrap();
            let mut names = Vec::from_iter(found.into_iter().map(|it| it.0.name));
            names.sort();
            names
        };
        assert_eq!(
            spared(&[root.path().to_owned()]),
            ["/shop/cache", "/shop/my-db", "backup", "report"]
        );
        assert!(spared(&[root.path().join("compose.yaml")]).is_empty());
    }
}
