//! The documents of `/shoal/v1/images`, and the resolution of image names to loaded images.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shoal_auth::prefix::Prefix;
use shoal_workload::Workload;
use shoal_workload::model::Pull;

/// `GET` returns an [`ImageList`], and so do `PUT …/load` and `POST …/remove`.
pub const PATH: &str = "/shoal/v1/images";

/// One version of a loaded image.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LoadedImage {
    /// Its name and tag, as in the archive.
    pub name: String,
    /// All spellings of that name.
    pub aliases: Vec<String>,
    /// The digest of its manifest.
    pub id: String,
    /// The image name by which any definition selects exactly this version.
    pub reference: String,
    /// The prefix of the token that loaded it. Its name then resolves only below that prefix.
    pub prefix: Option<String>,
    /// The size of its layers.
    pub size_bytes: u64,
    /// When it was loaded, in seconds since 1970.
    pub loaded: u64,
    /// The connected agents that store it permanently.
    pub agents: Vec<String>,
}

/// Loaded images.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImageList {
    /// Oldest first.
    pub images: Vec<LoadedImage>,
}

impl ImageList {
    /// Replaces an image name in a workload by the reference of its newest loaded version. The longest prefix wins.
    pub fn resolve(&self, workload: &str, image: &mut String) {
        let path = shoal_spec::apply::dependency_path(workload);
        let covers = |prefix: &String| Prefix::parse(prefix).is_ok_and(|it| it.covers(&path));
        let all = self
            .images
            .iter()
            .filter(|it| it.aliases.contains(image) && it.prefix.iter().all(covers));
        if let Some(found) = all.max_by_key(|it| it.prefix.as_ref().map(String::len)) {
            image.clone_from(&found.reference);
        }
    }

    /// Resolves the images of a workload, except those with `pull = "always"`.
    pub fn pin(&self, name: &str, workload: &mut Workload) {
        let images = match workload {
            Workload::Service(it) => Vec::from_iter(
                it.sidecars
                    .values_mut()
                    .map(|it| &mut it.image)
                    .chain([&mut it.image]),
            ),
            Workload::Job(it) => vec![&mut it.image],
            Workload::Lane(it) => vec![&mut it.image],
        };
        for image in images
            .into_iter()
            .flatten()
            .filter(|it| it.0.pull != Some(Pull::Always))
        {
            self.resolve(name, &mut image.0.name);
        }
    }

    /// As [`ImageList::pin`], for the keys of a definition with `sites`.
    pub fn pin_keys(&self, name: &str, keys: &mut Map<String, Value>) {
        let image = keys.get_mut("image").filter(|it| it["pull"] != "always");
        let image = image.and_then(|it| {
            if it.is_object() {
                it.get_mut("name")
            } else {
                Some(it)
            }
        });
        if let Some(Value::String(image)) = image {
            self.resolve(name, image);
        }
        if let Some(Value::Object(sidecars)) = keys.get_mut("sidecars") {
            sidecars
                .values_mut()
                .filter_map(Value::as_object_mut)
                .for_each(|it| self.pin_keys(name, it));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_name_resolves_to_the_newest_image_of_the_closest_prefix() {
        let images =
            [("old", None), ("team", Some("/shop")), ("new", None)].map(|(reference, prefix)| {
                LoadedImage {
                    aliases: vec!["web".to_owned()],
                    reference: reference.to_owned(),
                    prefix: prefix.map(str::to_owned),
                    ..LoadedImage::default()
                }
            });
        let list = ImageList {
            images: images.into(),
        };
        let keys = |image| {
            let pulled = json!({ "image": { "name": "web", "pull": "always" } });
            json!({ "image": image, "sidecars": { "a": { "image": { "name": image } }, "b": pulled } })
        };
        for (workload, expected) in [
            ("/shop/a", "team"),
            ("shop_a", "team"),
            ("/shopping/a", "new"),
        ] {
            let mut own = keys("web");
            list.pin_keys(workload, own.as_object_mut().unwrap());
            assert_eq!(own, keys(expected));
        }
    }
}
