//! The digests that tie the instances of a release to one build of each image.

use super::{Image, Pull, Service};

table! {
    /// What the tag of an image referred to when the service was applied.
    pub struct ImageDigest {
        /// The digest of the registry's index, or of the manifest if the image has one platform.
        pub digest: String,
        /// Whether the image is in a directory of the agent, and `digest` is its id. A change replaces the instances,
        /// which read that directory again.
        pub local: bool,
        /// Whether the instances already ran this build, so that recording it replaces none.
        pub adopted: bool,
        /// The architectures that the image has, such as `arm64`. If it is empty, every agent counts as fitting.
        pub architectures: Vec<String>,
    }
}

impl ImageDigest {
    /// The name by which agents pull this build.
    pub fn reference(&self, name: &str) -> String {
        match self.local {
            true => name.to_owned(),
            false => format!("{name}@{}", self.digest),
        }
    }
}

impl Image {
    /// Whether a release records a digest for it.
    pub fn is_pinnable(&self) -> bool {
        self.pin != Some(false) && !self.name.contains('@')
    }
}

impl Service {
    /// The images of its containers.
    pub fn images(&self) -> impl Iterator<Item = &Image> {
        let of_sidecars = self.sidecars.values().flat_map(|it| &it.image);
        self.image.iter().chain(of_sidecars).map(|it| &it.0)
    }

    /// The same, for changing them.
    pub fn images_mut(&mut self) -> impl Iterator<Item = &mut Image> {
        let of_sidecars = self.sidecars.values_mut().flat_map(|it| &mut it.image);
        self.image.iter_mut().chain(of_sidecars).map(|it| &mut it.0)
    }

    /// The recorded architectures of each image that requests no `platform`.
    pub fn architectures(&self) -> Vec<Vec<String>> {
        let images = self.images().filter(|it| it.platform.is_none());
        let all = images.filter_map(|it| Some(self.digests.get(&it.name)?.architectures.clone()));
        all.filter(|it| !it.is_empty()).collect()
    }

    /// Whether a container can write data that outlives it, which a new build might migrate.
    pub fn keeps_data(&self) -> bool {
        let mut volumes = self
            .volumes
            .iter()
            .chain(self.sidecars.values().flat_map(|it| &it.volumes));
        self.is_persistent()
            || volumes.any(|it| {
                !it.read_only && it.host.as_ref().is_some_and(|path| path.starts_with('/'))
            })
    }

    /// Takes over the digests of the `deployed` version, for a client that records none. Without them, agents would
    /// return to an older build that they have cached under the tag. After an edit, `pull = "always"` bypasses that cache.
    pub fn inherit_digests(&mut self, deployed: &Service) {
        if self.digests.is_empty() {
            let is_same = *self
                == Service {
                    instances: self.instances,
                    digests: Default::default(),
                    ..deployed.clone()
                };
            let kept = self.images().filter(|it| {
                it.name.contains('@')
                    || it.is_pinnable() && (is_same || it.pull != Some(Pull::Always))
            });
            self.digests = kept
                .filter_map(|it| Some((it.name.clone(), deployed.digests.get(&it.name)?.clone())))
                .collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_omitted_digest_stays_unless_the_image_is_pulled_anyway() {
        let service = |pull, command| -> Service {
            serde_json::from_value(
                json!({ "image": { "name": "web", "pull": pull }, "command": command }),
            )
            .unwrap()
        };
        for (pull, command, count) in [
            ("missing", "a", 1),
            ("missing", "b", 1),
            ("always", "a", 1),
            ("always", "b", 0),
        ] {
            let (mut deployed, mut new) = (service(pull, "a"), service(pull, command));
            deployed
                .digests
                .insert("web".to_owned(), ImageDigest::default());
            new.inherit_digests(&deployed);
            assert_eq!(new.digests.len(), count, "{pull} {command}");
        }
    }
}
