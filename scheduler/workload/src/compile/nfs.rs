//! NFS volumes.

use std::sync::Arc;

use shoal_api::container::Setting;
use shoal_api::nfs::{self, NfsMount};

use super::files::has_files;
use super::key::Key;
use super::volumes::mount_point;
use crate::limits::NFS_OPTIONS;
use crate::model::{Container, Runtime, Short};

pub(super) fn settings(key: &Key, own: &Container) -> Vec<Setting> {
    let is_native = own.image.as_ref().is_some_and(|Short(it)| {
        it.runtime != Some(Runtime::Docker) && it.docker_options.is_empty()
    });
    let mut all = Vec::new();
    for (index, volume) in own.volumes.iter().enumerate() {
        let (key, options) = (key.at("volumes").item(index), &volume.nfs_options);
        let Some(export) = &volume.nfs else {
            key.refuse_if(!options.is_empty(), "nfs_options", "needs `nfs`");
            continue;
        };
        let why = "needs `image`, without `image.runtime = \"docker\"` and `image.docker_options`";
        key.refuse_if(!is_native, "nfs", why);
        let has_other = [&volume.source, &volume.host, &volume.secret]
            .iter()
            .any(|it| it.is_some());
        let why = "cannot be combined with `source`, `size`, `host`, `secret` or files";
        key.refuse_if(
            has_other || volume.size.is_some() || has_files(volume),
            "nfs",
            why,
        );
        key.refuse_if(
            !volume.path.starts_with('/'),
            "path",
            "must be absolute with `nfs`",
        );
        key.at_most("nfs_options", options.len(), NFS_OPTIONS);
        if let Some(option) = options.iter().find(|it| !nfs::is_option(it)) {
            let why = format!(
                "the mount option `{option:.100}` is not allowed; docs/how-to/nfs.md lists the options"
            );
            key.refuse("nfs_options", why);
        }
        all.push(Setting::Nfs(NfsMount {
            export: key
                .accept("nfs", nfs::export(export))
                .unwrap_or_default()
                .into(),
            at: mount_point(&volume.path).unwrap_or_default().into(),
            read_only: volume.read_only,
            options: options.iter().map(|it| Arc::from(it.as_str())).collect(),
        }));
    }
    all
}

#[cfg(test)]
mod tests {
    use shoal_api::ServiceSpec;
    use shoal_api::service::Unreachable;

    fn compile(volume: &str, keys: &str) -> Option<ServiceSpec> {
        let text =
            format!("image = 'a'\nvolumes = [{{ path = '/d', nfs = 'nas:/d'{volume} }}]\n{keys}");
        crate::compile::service("db", &toml::from_str(&text).unwrap())
            .ok()
            .map(|it| it.1)
    }

    #[test]
    fn a_second_writer_needs_an_explicit_key() {
        let writer = compile("", "").unwrap();
        assert!(writer.hands_over_export() && !writer.has_volumes());
        assert_eq!(writer.unreachable, Unreachable::Wait);
        assert!(compile("", "site = 'a'\nstandby = 1").is_none());
        assert!(compile("", "site = 'a'\nstandby = 1\nunreachable.replace = true").is_some());
        assert!(
            !compile("", "update.surge = '100%'")
                .unwrap()
                .hands_over_export()
        );
        let reader = compile(", read_only = true", "").unwrap();
        assert!(!reader.hands_over_export() && reader.unreachable != Unreachable::Wait);
    }

    #[test]
    fn another_source_or_server_is_refused() {
        for volume in [", source = 'a'", ", nfs_options = ['addr=b']"] {
            assert!(compile(volume, "").is_none(), "{volume}");
        }
    }
}
