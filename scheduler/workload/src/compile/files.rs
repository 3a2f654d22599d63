//! Volumes whose files are part of the definition. The agent writes them into the sandbox, and mounts them from there.
//! A bundle is only named in the definition.

use shoal_api::container::{InlineFile, Setting};
use shoal_api::image::BundleMount;
use shoal_api::seed::Seed;

use super::key::Key;
use super::volumes::{components, mount_point};
use crate::defaults::FILE_MODE;
use crate::limits::{FILE_BYTES, FILES};
use crate::model::{Container, File, Volume};

pub(super) fn has_files(volume: &Volume) -> bool {
    volume.file.is_some() || !volume.files.is_empty() || volume.bundle.is_some()
}

/// The path in the sandbox of the volume with this index.
pub(super) fn source(index: usize) -> String {
    format!("files-{index}")
}

pub(super) fn settings(root: &Key, own: &Container) -> Vec<Setting> {
    let mut all = Vec::new();
    for (index, volume) in own.volumes.iter().enumerate().filter(|it| has_files(it.1)) {
        let key = root.at("volumes").item(index);
        let others = [&volume.host, &volume.secret, &volume.name];
        let is_mixed = others.iter().any(|it| it.is_some())
            || volume.size.is_some()
            || volume.bundle.is_some() && volume.source.is_some()
            || volume.file.iter().count()
                + volume.bundle.iter().count()
                + volume.files.len().min(1)
                > 1;
        let why = "set only one of `file`, `files`, `bundle`, `size`, `host`, `secret` and `name`, and no `source` with `bundle`";
        key.refuse_if(is_mixed, "", why);
        all.extend(
            volume
                .file
                .as_ref()
                .map(|it| compile(&key.at("file"), source(index), it)),
        );
        for (path, file) in volume.files.iter().take(FILES + 1) {
            let key = key.at("files").item(path);
            let is_plain = !path.is_empty() && components(path).as_ref() == Some(path);
            key.refuse_if(
                !is_plain,
                "",
                "must be a relative path without `.` and `..`",
            );
            let mut parents = path.match_indices('/').map(|(at, _)| &path[..at]);
            key.refuse_if(
                parents.any(|it| volume.files.contains_key(it)),
                "",
                "is below another file",
            );
            all.push(compile(&key, format!("{}/{path}", source(index)), file));
        }
    }
    let bytes: usize = all.iter().map(|it| it.bytes.len()).sum();
    let why = format!(
        "can hold at most {FILES} files, of {FILE_BYTES} bytes in all; use the image or `fetch` for more"
    );
    root.refuse_if(all.len() > FILES || bytes > FILE_BYTES, "volumes", &why);
    let mut all = Vec::from_iter(all.into_iter().map(Setting::File));
    for (index, volume) in own.volumes.iter().enumerate() {
        let key = root.at("volumes").item(index);
        all.extend(owners(&key, &source(index), volume));
        all.extend(bundle(&key, own, volume));
        all.extend(of_named(&key, own, volume, source(index)));
    }
    all
}

/// The subpath and the seed of a named volume. `files` is the path of its inline files.
fn of_named(key: &Key, own: &Container, volume: &Volume, files: String) -> Vec<Setting> {
    let is_seeded = volume.source.is_some() && has_files(volume);
    let why = "needs `source`, and `file` or `files`";
    key.refuse_if(volume.on_write && !is_seeded, "on_write", why);
    if !is_seeded && volume.subpath.is_none() {
        return Vec::new();
    }
    let name = if is_seeded { "source" } else { "subpath" };
    let why = "needs `image` and an absolute `path`, to start with files or to have a `subpath`";
    key.refuse_if(
        own.image.is_none() || !volume.path.starts_with('/'),
        name,
        why,
    );
    let (Some(source), Ok(at)) = (&volume.source, mount_point(&volume.path)) else {
        key.refuse_if(volume.source.is_none(), "subpath", "needs `source`");
        return Vec::new();
    };
    let mut all = Vec::new();
    if let Some(path) = &volume.subpath {
        let inside = components(path).filter(|it| !it.is_empty() && !path.starts_with('/'));
        let inside = key.accept(
            "subpath",
            inside.ok_or("must be a relative path without `..`"),
        );
        all.extend(inside.map(|it| Setting::Subpath(at.as_str().into(), it.into())));
    } else {
        let why = "with `source` it needs `subpath`, which names the file in the volume";
        key.refuse_if(volume.file.is_some(), "file", why);
    }
    all.extend(is_seeded.then(|| {
        Setting::Seed(Seed {
            mount: super::named::mount(key, volume, source, at.into()),
            files: files.into(),
            is_provisional: false,
        })
    }));
    all
}

fn owners(key: &Key, source: &str, volume: &Volume) -> Vec<Setting> {
    key.refuse_if(
        volume.files_owner.is_some() && volume.files.is_empty(),
        "files_owner",
        "needs `files`",
    );
    let mut all = Vec::new();
    let mut add = |key: Key, path: &str, owner: Option<&str>| {
        let ids = owner.and_then(|it| {
            key.accept(
                "",
                ids(it).ok_or("must be two numbers, such as \"1000:1000\""),
            )
        });
        all.extend(ids.map(|it| Setting::FileOwner(path.into(), it)));
    };
    add(key.at("files_owner"), source, volume.files_owner.as_deref());
    if let Some(file) = &volume.file {
        add(key.at("file").at("owner"), source, file.owner.as_deref());
    }
    for (path, file) in volume.files.iter().take(FILES) {
        add(
            key.at("files").item(path).at("owner"),
            &format!("{source}/{path}"),
            file.owner.as_deref(),
        );
    }
    all
}

/// To `chown`, the highest id means "unchanged".
fn ids(owner: &str) -> Option<(u32, u32)> {
    let id = |text: &str| text.parse().ok().filter(|it| *it != u32::MAX);
    owner
        .split_once(':')
        .and_then(|(user, group)| id(user).zip(id(group)))
}

fn bundle(key: &Key, own: &Container, volume: &Volume) -> Option<Setting> {
    let parts = volume
        .bundle
        .as_ref()?
        .split_once('@')
        .filter(|(name, id)| {
            let digits = id.strip_prefix("sha256:").unwrap_or_default();
            name.starts_with('/')
                && super::named::is_path(name)
                && digits.len() == 64
                && digits
                    .bytes()
                    .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        });
    let (name, id) = key.accept(
        "bundle",
        parts.ok_or("must have the form `/NAME@sha256:ID`"),
    )?;
    let is_usable = own.image.is_some() && volume.read_only && volume.path.starts_with('/');
    key.refuse_if(
        !is_usable,
        "bundle",
        "needs `image`, `read_only` and an absolute `path`",
    );
    Some(Setting::Bundle(BundleMount {
        at: mount_point(&volume.path).ok()?.into(),
        name: name.into(),
        id: id.into(),
    }))
}

fn compile(key: &Key, path: String, file: &File) -> InlineFile {
    let mode = file.mode.map_or(FILE_MODE, |it| it.0);
    key.refuse_if(mode > 0o777, "mode", "must be at most 0777");
    InlineFile {
        path: path.into(),
        bytes: key.accept("", file.bytes()).unwrap_or_default().into(),
        mode,
    }
}
