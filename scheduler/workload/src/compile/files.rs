//! Volumes whose files are part of the definition. The agent writes them into the sandbox, and mounts them from there.

use shoal_api::container::{InlineFile, Setting};

use super::key::Key;
use super::volumes::components;
use crate::defaults::FILE_MODE;
use crate::limits::{FILE_BYTES, FILES};
use crate::model::{Container, File, Volume};

pub(super) fn has_files(volume: &Volume) -> bool {
    volume.file.is_some() || !volume.files.is_empty()
}

/// The path in the sandbox of the volume with this index.
pub(super) fn source(index: usize) -> String {
    format!("files-{index}")
}

pub(super) fn settings(root: &Key, own: &Container) -> Vec<Setting> {
    let mut all = Vec::new();
    for (index, volume) in own.volumes.iter().enumerate().filter(|it| has_files(it.1)) {
        let key = root.at("volumes").item(index);
        let others = [&volume.host, &volume.secret, &volume.source, &volume.name];
        let is_mixed = others.iter().any(|it| it.is_some())
            || volume.size.is_some()
            || volume.file.is_some() && !volume.files.is_empty();
        let why = "set only one of `file`, `files`, `source`, `size`, `host`, `secret` and `name`";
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
    all.into_iter().map(Setting::File).collect()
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
