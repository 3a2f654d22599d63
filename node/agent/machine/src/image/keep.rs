//! Selects the images and layers to garbage-collect.

use std::collections::BTreeSet;
use std::time::Duration;

/// A cached image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    /// Its name, with its version.
    pub name: String,
    /// The directories of its layers.
    pub layers: Vec<String>,
    /// The time since a task last requested it.
    pub idle: Duration,
}

/// The images and layers that can be deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unneeded {
    /// Names of images.
    pub images: BTreeSet<String>,
    /// Directories of layers.
    pub layers: BTreeSet<String>,
}

/// Selects the images that have been idle for `age` and are not `kept`, and the layers that are neither `used` by a
/// task nor part of a remaining image.
pub fn unneeded(
    images: &[Known],
    layers: BTreeSet<String>,
    used: &BTreeSet<String>,
    kept: &BTreeSet<String>,
    age: Duration,
) -> Unneeded {
    let is_expired = |image: &&Known| image.idle >= age && !kept.contains(&image.name);
    let (old, young): (Vec<&Known>, Vec<&Known>) = images.iter().partition(is_expired);
    let needed: BTreeSet<&String> = young.iter().flat_map(|image| &image.layers).collect();
    let mut rest = layers;
    rest.retain(|layer| !used.contains(layer) && !needed.contains(layer));
    Unneeded {
        images: old.into_iter().map(|image| image.name.clone()).collect(),
        layers: rest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_is_collected_with_its_last_user() {
        let image = |name: &str, layers: &[&str], days: u64| Known {
            name: name.to_owned(),
            layers: layers.iter().map(ToString::to_string).collect(),
            idle: Duration::from_secs(days * 86_400),
        };
        let images = [
            image("old", &["base", "a"], 9),
            image("kept", &["base", "b"], 9),
            image("young", &["c"], 1),
        ];
        let set = |words: &str| -> BTreeSet<String> {
            words.split_whitespace().map(str::to_owned).collect()
        };
        let all = set("base a b c d e");
        let week = Duration::from_secs(7 * 86_400);
        let found = unneeded(&images, all, &set("d"), &set("kept"), week);
        assert_eq!((found.images, found.layers), (set("old"), set("a e")));
        let found = unneeded(&images, set("a b"), &set("a"), &set(""), Duration::ZERO);
        assert_eq!(
            (found.images, found.layers),
            (set("old kept young"), set("b"))
        );
    }
}
