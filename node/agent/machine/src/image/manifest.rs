//! Image manifests and indexes. Source: the OCI image specification, and Docker's equivalent manifest version 2, schema
//! 2.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::name::{Digest, ImageName, Version};
use super::platform::Platform;
use super::process::Process;
use crate::limits;

/// A manifest or an image index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Document {
    schema_version: Option<u32>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

/// An OCI content descriptor.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    #[serde(default)]
    pub media_type: Option<String>,
    pub digest: Digest,
    /// Its length in bytes.
    pub size: u64,
    /// Set for a manifest in an index.
    #[serde(default)]
    pub platform: Option<Platform>,
    #[serde(default)]
    pub annotations: Option<BTreeMap<String, String>>,
}

/// The contents of a [`Document`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Parts {
    /// One image: its configuration, and its layers, the lowest first.
    Image(Descriptor, Vec<Descriptor>),
    /// An index of manifests or of further indexes.
    List(Vec<Descriptor>),
}

impl Document {
    /// Classifies and validates the document.
    ///
    /// # Errors
    /// It is neither a manifest nor an index, or uses an unsupported feature.
    pub fn parts(self) -> Result<Parts, String> {
        match (self.manifests, self.config, self.layers) {
            (Some(list), None, None) => Ok(Parts::List(list)),
            (None, Some(config), Some(layers)) => {
                let (count, most) = (layers.len(), limits::IMAGE_LAYERS);
                if count > most {
                    return Err(format!("it has {count} layers, but the limit is {most}"));
                }
                let mut kinds = layers.iter().filter_map(|one| one.media_type.as_deref());
                if kinds.any(|kind| kind.ends_with("+encrypted")) {
                    return Err("its layers are encrypted, which is not supported".to_owned());
                }
                Ok(Parts::Image(config, layers))
            }
            (None, _, _) if self.schema_version == Some(1) => {
                Err("its manifest uses the obsolete schema 1: push the image again".to_owned())
            }
            (_, _, _) => Err("its manifest is neither an image nor an image index".to_owned()),
        }
    }
}

/// The manifest of a list that best matches a [`Platform`].
///
/// # Errors
/// None matches. The message lists the available platforms.
pub fn of_platform(list: Vec<Descriptor>, platform: &str) -> Result<Descriptor, String> {
    let wanted = Platform::parse(platform);
    let known: Vec<String> = list
        .iter()
        .filter_map(|one| one.platform.as_ref())
        .map(|platform| format!("{}/{}", platform.os, platform.architecture))
        .collect();
    let fits = |one: &Descriptor| {
        let Some(platform) = &one.platform else {
            // An index with one entry usually omits the platform.
            return Some(2);
        };
        platform
            .matches(&wanted)
            .then(|| u8::from(platform.variant != wanted.variant))
    };
    let best = list.into_iter().filter_map(|one| Some((fits(&one)?, one)));
    let best = best.min_by_key(|(rank, _)| *rank);
    best.map(|(_, one)| one).ok_or_else(|| {
        let known = known.join(", ");
        format!("it does not support the platform {wanted}; available: {known}")
    })
}

/// How much of an image's name the path of an OCI layout or archive gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    /// The whole name, as in `web:3.tar`.
    Whole,
    /// The registry and the repository, as in `web.tar`.
    Repository,
    /// Too little to identify the repository.
    Nothing,
}

/// The manifests of a layout's index that have this name.
pub fn of_name(mut list: Vec<Descriptor>, name: &ImageName, naming: Naming) -> Vec<Descriptor> {
    /// A tag or a whole name. Source: OCI.
    const REFERENCE: &str = "org.opencontainers.image.ref.name";
    /// A whole name. Source: containerd, and `docker save` since Docker 25.
    const NAME: &str = "io.containerd.image.name";
    if naming == Naming::Whole && list.len() == 1 {
        return list;
    }
    list.retain(|one| {
        let tag = match &name.version {
            Version::Digest(digest) => return one.digest == *digest,
            Version::Tag(tag) => tag,
        };
        let annotation = |key: &str| one.annotations.as_ref()?.get(key);
        let reference = annotation(REFERENCE);
        match (annotation(NAME).or(reference), naming) {
            (Some(own), _) if name.is_named(own) => true,
            (Some(_), Naming::Whole) => reference == Some(tag),
            (Some(own), Naming::Repository) => own == tag,
            (None, Naming::Whole) => true,
            (None, Naming::Repository) => tag == "latest",
            (_, Naming::Nothing) => false,
        }
    });
    list
}

/// The configuration of an image.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Config {
    /// The defaults for its process.
    #[serde(default)]
    pub config: Option<Process>,
    rootfs: Root,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Root {
    diff_ids: Vec<Digest>,
}

impl Config {
    /// The digests of the uncompressed layers, the lowest first.
    ///
    /// # Errors
    /// Their number differs from the manifest's `count`.
    pub fn layers(&self, count: usize) -> Result<&[Digest], String> {
        let own = &self.rootfs.diff_ids;
        match own.len() == count {
            true => Ok(own),
            false => Err(format!(
                "its configuration has {} layers, but its manifest has {count}",
                own.len()
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(digit: char, platform: Option<&str>, tag: Option<&str>) -> Descriptor {
        let digits: String = std::iter::repeat_n(digit, 64).collect();
        let platform = platform.map(|text| {
            let mut words = text.split('/').map(str::to_owned);
            Platform {
                os: words.next().unwrap(),
                architecture: words.next().unwrap(),
                variant: words.next(),
            }
        });
        let tag = tag.map(|tag| {
            let name = "org.opencontainers.image.ref.name".to_owned();
            BTreeMap::from([(name, tag.to_owned())])
        });
        Descriptor {
            media_type: None,
            digest: Digest::of_hexadecimal(&digits).unwrap(),
            size: 1,
            platform,
            annotations: tag,
        }
    }

    fn first(digest: &Digest) -> char {
        digest.hexadecimal().chars().next().unwrap()
    }

    #[test]
    fn selects_the_manifest_of_the_platform() {
        let list = vec![
            one('a', Some("unknown/unknown"), None),
            one('b', Some("linux/arm/v6"), None),
            one('c', Some("linux/arm/v7"), None),
            one('d', Some("linux/amd64"), None),
            one('e', Some("windows/amd64"), None),
        ];
        let found = |machine| of_platform(list.clone(), machine).map(|one| first(&one.digest));
        assert_eq!(found("x86_64"), Ok('d'));
        assert_eq!(found("arm"), Ok('c'));
        let why = found("aarch64").unwrap_err();
        assert!(
            why.contains("linux/arm64") && why.contains("linux/amd64"),
            "{why}"
        );
        let plain = of_platform(vec![one('f', None, None)], "x86_64").unwrap();
        assert_eq!(first(&plain.digest), 'f');
    }

    #[test]
    fn a_layout_matches_the_whole_name() {
        use Naming::{Nothing, Repository, Whole};
        let mut saved = one('d', None, Some("7"));
        let name = ("io.containerd.image.name", "docker.io/library/redis:7");
        (saved.annotations.as_mut().unwrap()).insert(name.0.to_owned(), name.1.to_owned());
        let list = vec![
            one('a', None, Some("1")),
            one('b', None, Some("quay.io/shop/web:2")),
            one('c', None, None),
            saved,
            one('e', None, Some("tool")),
        ];
        let by_digest = format!("any@{}", list[0].digest);
        for (name, naming, expected) in [
            ("web:1", Repository, "a"),
            ("web:1", Nothing, ""),
            ("quay.io/shop/web:2", Nothing, "b"),
            ("shop/web:2", Nothing, ""),
            ("web", Repository, "c"),
            ("web:9", Repository, ""),
            ("web:9", Whole, "c"),
            ("web", Nothing, ""),
            ("redis:7", Nothing, "d"),
            ("index.docker.io/redis:7", Nothing, "d"),
            ("postgres:7", Nothing, ""),
            ("postgres:7", Repository, ""),
            ("quay.io/library/redis:7", Nothing, ""),
            ("tool", Nothing, "e"),
            ("web:tool", Nothing, ""),
            (&by_digest, Nothing, "a"),
        ] {
            let found = of_name(list.clone(), &ImageName::parse(name).unwrap(), naming);
            let found: String = found.iter().map(|one| first(&one.digest)).collect();
            assert_eq!(found, expected, "{name}, {naming:?}");
        }
    }

    #[test]
    fn unsupported_manifests_are_rejected() {
        let layer = |kind: &str| Descriptor {
            media_type: Some(kind.to_owned()),
            ..one('a', None, None)
        };
        let manifest = |layers| Document {
            config: Some(one('b', None, None)),
            layers: Some(layers),
            ..Document::default()
        };
        let gzip = layer("application/vnd.oci.image.layer.v1.tar+gzip");
        assert!(manifest(vec![gzip.clone()]).parts().is_ok());
        let zstd = layer("application/vnd.oci.image.layer.v1.tar+zstd");
        assert!(manifest(vec![zstd]).parts().is_ok());
        let encrypted = layer("application/vnd.oci.image.layer.v1.tar+gzip+encrypted");
        let why = manifest(vec![gzip.clone(), encrypted]).parts().unwrap_err();
        assert!(why.contains("encrypted"), "{why}");
        let many = manifest(vec![gzip; limits::IMAGE_LAYERS + 1]).parts();
        assert!(many.unwrap_err().contains("layers"));
        assert!(Document::default().parts().is_err());
    }
}
