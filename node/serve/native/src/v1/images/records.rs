//! Shows the records of loaded images for the API.

use shoal_agent::image::{ImageName, LOADED_HOST};
use shoal_auth::prefix::Prefix;
pub use shoal_controllers::images::record::{ImageRecord, id_in};
use shoal_master::State;
use shoal_serve_core::loaded_images::is_visible;
use shoal_v1::images::{ImageList, LoadedImage};

/// Whether `name` is a spelling of an image's name.
pub fn is_named(image: &ImageRecord, name: &str) -> bool {
    image.name == name || ImageName::parse(name).is_ok_and(|it| it.is_named(&image.name))
}

/// An image's reference, and the names that resolve to it.
fn names(image: &ImageRecord) -> Option<(String, Vec<String>)> {
    if image.is_bundle {
        return Some((format!("{}@{}", image.name, image.id), Vec::new()));
    }
    let name = ImageName::parse(&image.name).ok()?;
    let tag = name.reference();
    let mut aliases = Vec::from_iter(name.spellings().iter().map(|it| format!("{it}:{tag}")));
    if tag == "latest" {
        aliases.extend(name.spellings());
    }
    Some((
        format!("{LOADED_HOST}/{}:{tag}@{}", name.repository, image.id),
        aliases,
    ))
}

/// The image as the API shows it.
pub fn describe(image: ImageRecord, state: &State) -> Option<LoadedImage> {
    let (reference, aliases) = names(&image)?;
    let connected = image.agents().filter(|it| state.has_session(*it));
    let agents = connected
        .filter_map(|it| Some(state.offers.agent(it)?.info.name.to_string()))
        .collect();
    Some(LoadedImage {
        reference,
        name: image.name,
        aliases,
        id: image.id,
        prefix: image.prefix,
        size_bytes: image.size_bytes,
        loaded: image.loaded,
        agents,
    })
}

/// The images that the workloads of a caller with this prefix can name.
pub fn visible(state: &State, caller: Option<&Prefix>) -> ImageList {
    let all = state.records.list::<ImageRecord>().map(|(_, it)| it);
    let all = all.filter(|it| caller.is_none_or(|own| is_visible(it, own)));
    ImageList {
        images: all.filter_map(|it| describe(it, state)).collect(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_leader_recognizes_the_host_that_agents_use() {
        assert_eq!(
            super::id_in(&format!("{}/web:1@id", super::LOADED_HOST)),
            Some("id")
        );
    }
}
