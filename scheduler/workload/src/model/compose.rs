//! What a definition shows of the Compose file that it was translated from.
//!
//! All of it follows from keys that the translator writes anyway, so it also holds for definitions of earlier releases.

use std::collections::BTreeSet;

use super::{Container, Service, Volume};

/// Begins the name of the volume for a relative directory: `./data` becomes `dir-data`.
const DIRECTORY_PREFIX: &str = "dir-";

impl Service {
    /// Whether it is a Compose service with a container that has `container_name`, which Docker refuses to scale.
    ///
    /// Only such a container lacks a numbered alias. False under the earlier container rules, and without a network
    /// that resolves names.
    pub fn has_container_name(&self) -> bool {
        let mut named = self.private_network.0.iter().map(|it| &it.0);
        let network = named.find(|it| it.name != "bridge");
        self.project.is_some()
            && self.image.as_ref().is_some_and(|it| it.0.docker_rules)
            && network.is_some_and(|it| it.numbered_aliases.len() <= self.sidecars.len())
    }
}

impl Volume {
    /// Whether it is the named volume that stands for a relative directory of a Compose file.
    pub fn is_from_directory(&self) -> bool {
        self.no_copy && (self.short_name()).is_some_and(|it| it.starts_with(DIRECTORY_PREFIX))
    }

    fn short_name(&self) -> Option<&str> {
        self.source.as_ref()?.rsplit('/').next()
    }
}

/// Decides which named volumes of a project `shoal stop --volumes` keeps. It knows them by their last segments.
#[derive(Debug, Default)]
pub struct ProjectVolumes {
    external: BTreeSet<String>,
    directories: BTreeSet<String>,
    mounted: BTreeSet<String>,
}

impl ProjectVolumes {
    /// Records the volumes of a container. The earlier container rules do not record `external`, so all theirs count.
    pub fn add(&mut self, container: &Container) {
        let image = container.image.as_ref();
        let is_unknown = image.is_some_and(|it| it.0.docker_defaults && !it.0.docker_rules);
        for volume in &container.volumes {
            let Some(name) = volume.short_name() else {
                continue;
            };
            self.mounted.insert(name.to_owned());
            if volume.external || is_unknown {
                self.external.insert(name.to_owned());
            }
            if volume.is_from_directory() {
                self.directories.insert(name.to_owned());
            }
        }
    }

    /// Why a volume, whose full name begins with the path `project`, may be external.
    pub fn external_reason(&self, project: &str, name: &str) -> Option<String> {
        let is_external = segments(project, name).any(|it| self.external.contains(it));
        is_external.then(|| "it may be external".to_owned())
    }

    /// Why such a volume stays unless directories are removed too. If nothing mounts it, its name decides.
    pub fn directory_reason(&self, project: &str, name: &str) -> Option<String> {
        let is_directory = |it: &str| {
            self.directories.contains(it)
                || it.starts_with(DIRECTORY_PREFIX) && !self.mounted.contains(it)
        };
        segments(project, name).any(is_directory).then(|| {
            format!("it has the data of a mounted directory; `shoal volumes remove {name}` moves it to the trash")
        })
    }
}

/// The volume of a site ends with the site's name.
fn segments<'a>(project: &str, name: &'a str) -> impl Iterator<Item = &'a str> {
    name.strip_prefix(project).unwrap_or(name).split(['/', '@'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_kept_but_not_volumes_that_are_only_named_like_one() {
        let text = "volumes = [{ path = '/a', source = 'dir-data', no_copy = true }, { path = '/b', source = 'dir-index' },
            { path = '/c', source = 'cache', no_copy = true }, { path = '/d', source = 'shop/kept', external = true }]";
        let mut volumes = ProjectVolumes::default();
        volumes.add(&toml::from_str(text).unwrap());
        for (name, is_directory, is_external) in [
            ("/dir-shop/dir-data", true, false),
            ("/dir-shop/dir-data/berlin", true, false),
            ("/dir-shop/dir-unmounted", true, false),
            ("/dir-shop/dir-index", false, false),
            ("/dir-shop/cache", false, false),
            ("/dir-shop/kept", false, true),
        ] {
            let found = (
                volumes.directory_reason("/dir-shop", name).is_some(),
                volumes.external_reason("/dir-shop", name).is_some(),
            );
            assert_eq!(found, (is_directory, is_external), "{name}");
        }
    }
}
