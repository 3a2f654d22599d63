//! Getting an image from wherever it is.

use std::io::{Seek as _, SeekFrom};
use std::path::Path;

use shoal_agent::image::{Config, Descriptor, Digest, ImageName};
use shoal_api::Image;

use crate::allowance::Allowance;
use crate::layers::{Pinned, name_of, names_of};
use crate::layout::{Draft, Layout, Part, parse, places};
use crate::registry::Registry;
use crate::sources::Place;
use crate::tree::Tree;
use crate::unpack::{Expected, unpack};
use crate::{Images, Record, login};

/// What is known of an image, with its layers kept from being removed.
type Pulled<'a> = (Record, Pinned<'a>);

/// An image, and the registry that has it; no name for folders.
struct Source<'a> {
    name: &'a ImageName,
    place: &'a str,
}

impl Images {
    /// Looks for an image in all places that may have it, and has its layers unpacked.
    ///
    /// # Errors
    /// For people: why none of them has it.
    pub(super) fn pull(
        &self,
        wanted: &Image,
        name: &ImageName,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Pulled<'_>, String> {
        tracing::info!(image = %name, "pulls an image");
        let mut why = Vec::new();
        let own = name.host.as_deref();
        let own = own.map(|host| (host.to_owned(), None));
        let places = self.sources.places.iter().filter_map(|place| match place {
            Place::Folder(folder) => Some((place.to_string(), Some(folder))),
            Place::Registry(uri) if name.host.is_none() => {
                let host = uri.authority().map_or("", |whole| whole.as_str());
                Some((host.to_owned(), None))
            }
            Place::Registry(_) => None,
        });
        for (place, folder) in places.chain(own) {
            let found = match folder {
                Some(folder) => self.find_in_folder(folder, name, first, allowance),
                None => self.ask_registry(&place, wanted, name, first, allowance),
            };
            match found {
                Ok(Some(pulled)) => return Ok(pulled),
                Ok(None) => why.push(format!("{place} does not have it")),
                Err(error) => why.push(format!("{place}: {error}")),
            }
        }
        match why.is_empty() {
            true => Err("this agent has no docker_registry to look in".to_owned()),
            false => Err(why.join("; ")),
        }
    }

    fn find_in_folder(
        &self,
        folder: &Path,
        name: &ImageName,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Option<Pulled<'_>>, String> {
        for (path, naming) in places(folder, name) {
            let failed = |why: String| format!("{}: {why}", path.display());
            let layout = Layout::open(&path).map_err(|error| failed(error.to_string()))?;
            let Some(layout) = layout else {
                continue;
            };
            let Some(draft) = layout.draft(name, naming).map_err(failed)? else {
                continue;
            };
            let bring = |layer: &Part, plain: &Digest, to: &Path| {
                let part = layout
                    .part(&layer.name)
                    .map_err(|error| error.to_string())?;
                let part = part.ok_or_else(|| format!("{} is missing", layer.name))?;
                let packed = layer.known.as_ref().map(|(digest, size)| (digest, *size));
                let tree = Tree::new(to, first).map_err(|error| error.to_string())?;
                unpack(part, Expected { packed, plain }, tree, allowance)
                    .map_err(|error| error.to_string())
            };
            let source = Source { name, place: "" };
            return self
                .build(source, &draft, first, allowance, bring)
                .map(Some);
        }
        Ok(None)
    }

    fn ask_registry(
        &self,
        host: &str,
        wanted: &Image,
        name: &ImageName,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Option<Pulled<'_>>, String> {
        let (host, repository) = name.place(host);
        let place = host.clone();
        let login = match (&wanted.login, &self.sources.logins) {
            (Some(config), _) => login::find(config, &host)?,
            (None, Some(file)) => login::find(&login::read(file)?, &host)?,
            (None, None) => None,
        };
        let registry = Registry::new(host, repository, login, &self.sources, allowance);
        let Some(draft) = allowance.block_on(registry.draft(name))? else {
            return Ok(None);
        };
        let bring = |layer: &Descriptor, plain: &Digest, to: &Path| {
            let mut file = self.layers.scratch().map_err(|error| error.to_string())?;
            allowance.block_on(registry.download(layer, &mut file))?;
            let start = file.seek(SeekFrom::Start(0));
            start.map_err(|error| error.to_string())?;
            let packed = Some((&layer.digest, layer.size));
            let tree = Tree::new(to, first).map_err(|error| error.to_string())?;
            unpack(file, Expected { packed, plain }, tree, allowance)
                .map_err(|error| error.to_string())
        };
        let source = Source {
            name,
            place: &place,
        };
        self.build(source, &draft, first, allowance, bring)
            .map(Some)
    }

    /// Has all layers of an image unpacked, those that are missing by `bring`, and then believes that it is there.
    fn build<Layer>(
        &self,
        Source { name, place }: Source<'_>,
        draft: &Draft<Layer>,
        first: Option<u32>,
        allowance: &Allowance,
        bring: impl Fn(&Layer, &Digest, &Path) -> Result<(), String>,
    ) -> Result<Pulled<'_>, String> {
        let config: Config = parse(&draft.config)?;
        let count = draft.layers.len();
        let layers = config.layers(count)?.to_vec();
        let pinned = self.layers.pin(names_of(&layers, first));
        for (number, (layer, plain)) in (1..).zip(draft.layers.iter().zip(&layers)) {
            self.layers
                .need(&name_of(plain, first), allowance, place, |to| {
                    bring(layer, plain, to)?;
                    tracing::info!(image = %name, "unpacked layer {number} of {count}");
                    Ok(())
                })?;
        }
        let record = Record {
            name: name.to_string(),
            layers,
            process: config.config.unwrap_or_default(),
        };
        let kept = self.keep(name, &record);
        kept.map_err(|error| error.to_string())?;
        Ok((record, pinned))
    }
}
