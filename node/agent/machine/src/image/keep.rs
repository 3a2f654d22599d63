//! Which images an agent keeps.

use std::collections::BTreeSet;
use std::time::Duration;

/// An image that an agent has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    /// Its name, with its version.
    pub name: String,
    /// The folders of its layers.
    pub layers: Vec<String>,
    /// How long ago a task wanted it.
    pub idle: Duration,
}

/// What can go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unneeded {
    /// Names of images.
    pub images: BTreeSet<String>,
    /// Folders of layers.
    pub layers: BTreeSet<String>,
}

/// What can go of these images and layers, if one may be idle for so long: no image that is `kept`, and no layer that a
/// task uses.
pub fn unneeded(
    images: &[Known],
    layers: BTreeSet<String>,
    used: &BTreeSet<String>,
    kept: &BTreeSet<String>,
    age: Duration,
) -> Unneeded {
    let goes = |image: &&Known| image.idle >= age && !kept.contains(&image.name);
    let (old, young): (Vec<&Known>, Vec<&Known>) = images.iter().partition(goes);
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
    fn a_layer_goes_with_the_last_that_needs_it() {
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
