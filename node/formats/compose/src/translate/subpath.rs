//! The `subpath` of a named volume. Release 0.5.0 made each a volume of its own, and one that exists keeps its data.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use shoal_document::Node;

use super::{Service, names};
use crate::context::{Rules, Storage};
use crate::files::join;
use crate::tree::Tree;

/// The volumes that serve one mount.
#[derive(Default)]
pub(super) struct Parts {
    /// The volume at its target.
    pub source: String,
    pub subpath: Option<String>,
    /// The separate volumes that belong inside, by their paths below the target.
    pub inner: Vec<(PathBuf, String)>,
}

/// Resolves a mount of the volume with the native name `name`.
pub(super) fn resolve(service: &Service<'_>, mount: &Node, name: &str) -> Parts {
    let (project, context) = (service.project, service.context);
    let separate = |it: &Node| format!("{name}.{}", names::segment(it.str("volume.subpath")));
    let path = |it: &Node| {
        join(
            Path::new(""),
            it.str("volume.subpath").trim_start_matches("./"),
        )
    };
    let mut users = Vec::new();
    for (user, node) in project.root.entries("services") {
        let all = node
            .list("volumes")
            .iter()
            .filter(|it| it.str("source") == mount.str("source"));
        users.extend(all.filter(|it| it.has("source")).map(|it| (user, it)));
    }
    // A service with the earlier mounts would not see what the others write.
    let is_kept =
        context.keeps_mounts(service.name) && users.iter().all(|it| context.keeps_mounts(it.0));
    if is_kept || service.rules == Rules::Level3 || service.is_global() {
        let source = mount
            .at("volume.subpath")
            .map_or(name.to_owned(), |_| separate(mount));
        return Parts {
            source,
            ..Parts::default()
        };
    }
    let exists = |source: &String| {
        let mut declared = project.root.entries("volumes");
        let full = Storage::full_name(&names::label(&project.name), source);
        context.storage.volumes.contains(&full)
            && declared.all(|it| names::resource(project, it.1) != *source)
    };
    let all = users
        .iter()
        .map(|it| it.1)
        .filter(|it| it.has("volume.subpath"));
    let kept = BTreeSet::from_iter(
        all.map(|it| (path(it), separate(it)))
            .filter(|it| exists(&it.1)),
    );
    let own = path(mount);
    let outer = kept.iter().rfind(|it| own.starts_with(&it.0));
    let (base, source) = outer.cloned().unwrap_or((PathBuf::new(), name.to_owned()));
    let rest = own
        .strip_prefix(base)
        .unwrap_or(&own)
        .to_string_lossy()
        .into_owned();
    let inner = kept.iter().filter(|it| it.0 != own);
    let inner = inner.filter_map(|(path, source)| {
        Some((path.strip_prefix(&own).ok()?.to_owned(), source.clone()))
    });
    Parts {
        source,
        subpath: Some(rest).filter(|it| !matches!(it.as_str(), "" | ".")),
        inner: inner.collect(),
    }
}
