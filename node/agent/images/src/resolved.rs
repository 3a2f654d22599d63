//! What a registry answered for an image name. A site uses it while the registry is unreachable.
//!
//! It is stored under the credentials that the registry accepted, so a task without them cannot find it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use shoal_agent::image::{Descriptor, Digest, ImageName};

use crate::downloads::{Blob, Downloads, Kind};
use crate::layout::Draft;
use crate::registry::login::Login;

/// The configuration and the layers of an image.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resolved {
    name: String,
    host: String,
    /// In nanoseconds since 1970. A tag can move, so the newest answer counts.
    time: i64,
    config: String,
    layers: Vec<(Digest, u64)>,
}

/// The identity of an answer.
pub fn key(host: &str, name: &ImageName, login: &Login) -> Blob {
    let credentials = [&login.basic, &login.identity_token, &login.registry_token];
    // An answer has the layers of one architecture. That of x86-64 has the key that released agents share.
    let key = match name.platform.is_some() || cfg!(target_arch = "x86_64") {
        true => name.cache_key(),
        false => format!("{} {}", name.cache_key(), name.platform()),
    };
    Blob::new(Kind::Manifest, &(host, key, credentials), None, None)
}

/// The identity of a layer of a registry.
pub fn layer(host: &str, (digest, size): &(Digest, u64)) -> Blob {
    Blob::new(Kind::Layer, &(host, size), Some(digest), Some(*size))
}

impl Resolved {
    /// Records an answer for the site.
    pub fn share(
        downloads: &Downloads,
        key: &Blob,
        host: &str,
        name: &ImageName,
        draft: Draft<Descriptor>,
    ) -> Resolved {
        let resolved = Resolved {
            name: name.cache_key(),
            host: host.to_owned(),
            time: shoal_host::clock::calendar().as_nanos(),
            config: String::from_utf8_lossy(&draft.config).into_owned(),
            layers: draft
                .layers
                .into_iter()
                .map(|it| (it.digest, it.size))
                .collect(),
        };
        let bytes = serde_json::to_vec(&resolved).expect("it is plain data");
        if let Err(error) = downloads.share(key, &bytes) {
            tracing::warn!(image = %name, %error, "cannot store a manifest for the site");
        }
        resolved
    }

    /// The newest answer that an agent of the site has.
    pub async fn find(downloads: &Downloads, key: &Blob) -> Option<Resolved> {
        let all = downloads.versions(key).await;
        let all = all
            .iter()
            .filter_map(|it| serde_json::from_slice::<Resolved>(it).ok());
        all.max_by_key(|it| it.time)
    }

    /// Converts it to a draft whose layers are (digest, size) pairs.
    pub fn into_draft(self) -> Draft<(Digest, u64)> {
        Draft {
            config: self.config.into_bytes(),
            layers: self.layers,
            architectures: Vec::new(),
        }
    }
}

/// The names of the downloads that belong to the images that `is_kept` selects by their cache keys.
pub fn downloads_of(downloads: &Downloads, is_kept: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, bytes) in downloads.manifests() {
        if let Ok(resolved) = serde_json::from_slice::<Resolved>(&bytes)
            && is_kept(&resolved.name)
        {
            names.insert(name);
            names.extend(
                resolved
                    .layers
                    .iter()
                    .map(|it| layer(&resolved.host, it).name()),
            );
        }
    }
    names
}
