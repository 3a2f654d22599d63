//! Finds an image in the agent's sources, and unpacks its layers.

use std::fs::File;
use std::path::Path;

use shoal_agent::image::{Config, Digest, ImageName};
use shoal_api::Image;

use crate::access::login_of;
use crate::allowance::Allowance;
use crate::downloads::Blob;
use crate::layers::{Pinned, name_of, names_of};
use crate::layout::{Draft, Layout, Part, parse, places};
use crate::registry::endpoint::Endpoint;
use crate::registry::login::{self, Login};
use crate::registry::{self, Registry};
use crate::resolved::{self, Resolved};
use crate::retry::{Failure, Retries};
use crate::sources::Place;
use crate::tree::LayerWriter;
use crate::unpack::{Expected, unpack};
use crate::{Images, Record};

/// An image's record, and a guard that protects its layers from removal.
type Pulled<'a> = (Record, Pinned<'a>);

/// An image's name and its registry's host. The host is empty for local sources.
struct Source<'a> {
    name: &'a ImageName,
    place: &'a str,
    /// The digest of the task's own credentials, if a registry has accepted them.
    login: Option<Digest>,
}

/// An image in one of the agent's sources.
pub(super) enum Found<'a> {
    /// In a directory, or among the loaded images.
    Local(&'a Layout, &'a Draft<Part>),
    /// In the registry with this host name. Without a connection, only the site can supply the layers.
    Remote(&'a str, Resolved, Option<&'a Registry<'a>>),
}

/// Uses an image. After an error, the search continues with the next source.
type Consumer<'a, T> = &'a dyn Fn(Found<'_>) -> Result<T, String>;

impl Images {
    /// Finds an image, and unpacks its layers.
    ///
    /// # Errors
    /// The error of each source.
    pub(super) fn pull<'a>(
        &'a self,
        wanted: &Image,
        name: &ImageName,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Pulled<'a>, String> {
        tracing::info!(image = %name, "pulling an image");
        if let Some(id) = name.loaded_id().filter(|_| crate::bundle::is_bundle(name)) {
            return self.pull_bundle(name, id, first, allowance);
        }
        self.search(wanted, name, allowance, &|found| match found {
            Found::Local(layout, draft) => {
                crate::platform::check_runnable(&draft.architectures)?;
                self.build_from(layout, draft, name, first, allowance)
            }
            Found::Remote(place, resolved, registry) => {
                crate::platform::check_runnable(registry.map_or(&[][..], |it| &it.architectures))?;
                let login = login_of(wanted);
                self.build_resolved(
                    Source { name, place, login },
                    resolved,
                    registry,
                    first,
                    allowance,
                )
            }
        })
    }

    /// Tries the sources in order, until `consume` succeeds with one.
    pub(super) fn search<T>(
        &self,
        wanted: &Image,
        name: &ImageName,
        allowance: &Allowance,
        consume: Consumer<'_, T>,
    ) -> Result<T, String> {
        if let Some(id) = name.loaded_id() {
            let (layout, draft) = self.await_loaded(name, id, allowance)?;
            return consume(Found::Local(&layout, &draft));
        }
        let (mut why, mut unreachable) = (Vec::new(), Vec::new());
        let mut note = |place: String, found: Result<Option<T>, String>| {
            match found {
                Ok(Some(pulled)) => return Some(pulled),
                Ok(None) => why.push(format!("{place} does not have it")),
                Err(error) => why.push(format!("{place}: {error}")),
            }
            None
        };
        let own = Endpoint::of_name(name);
        for place in &self.sources.places {
            let found = match place {
                Place::Directory(directory) => Images::find_in_directory(directory, name, consume),
                Place::Registry(uri) => match Endpoint::of_mirror(uri, name) {
                    // The registry in the name comes last.
                    Some(mirror) if own.as_ref() != Some(&mirror) => self.ask_registry(
                        &mirror,
                        wanted,
                        name,
                        consume,
                        allowance,
                        &mut unreachable,
                    ),
                    Some(_) | None => continue,
                },
            };
            if let Some(pulled) = note(place.to_string(), found) {
                return Ok(pulled);
            }
        }
        if let Some(own) = own {
            let found = self.ask_registry(&own, wanted, name, consume, allowance, &mut unreachable);
            if let Some(pulled) = note(own.host, found) {
                return Ok(pulled);
            }
        }
        for (place, key) in unreachable.iter().filter(|_| !wanted.fresh) {
            if let Some(resolved) = allowance.block_on(Resolved::find(&self.downloads, key))? {
                let built = consume(Found::Remote(place, resolved, None));
                if let Some(pulled) = note("the site".to_owned(), built.map(Some)) {
                    return Ok(pulled);
                }
            }
        }
        match why.is_empty() {
            true => Err("docker_registry is not set on this agent".to_owned()),
            false => Err(why.join("; ")),
        }
    }

    fn find_in_directory<T>(
        directory: &Path,
        name: &ImageName,
        consume: Consumer<'_, T>,
    ) -> Result<Option<T>, String> {
        for (path, naming) in places(directory, name) {
            let failed = |why: String| format!("{}: {why}", path.display());
            let layout = Layout::open(&path).map_err(|error| failed(error.to_string()))?;
            let Some(layout) = layout else {
                continue;
            };
            let Some(draft) = layout.draft(name, naming).map_err(failed)? else {
                continue;
            };
            return consume(Found::Local(&layout, &draft)).map(Some);
        }
        Ok(None)
    }

    fn build_from(
        &self,
        layout: &Layout,
        draft: &Draft<Part>,
        name: &ImageName,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Pulled<'_>, String> {
        let unpack_layer = |layer: &Part, plain: &Digest, tree: LayerWriter| {
            let part = layout
                .part(&layer.name)
                .map_err(|error| error.to_string())?;
            let part = part.ok_or_else(|| format!("{} is missing", layer.name))?;
            let packed = layer.known.as_ref().map(|(digest, size)| (digest, *size));
            unpack(part, Expected { packed, plain }, tree, allowance)
                .map_err(|error| error.to_string())
        };
        // Loading an image proves access to its blobs, but not to the layers that its configuration names.
        let scope = |layer: &Part| {
            let blob = layer.known.as_ref().map(|it| it.0.hexadecimal());
            name.loaded_id()
                .map(|id| blob.unwrap_or(id.hexadecimal()).to_owned())
        };
        self.build(
            Source {
                name,
                place: "",
                login: None,
            },
            draft,
            first,
            allowance,
            scope,
            unpack_layer,
        )
    }

    /// A registry that does not answer is added to `unreachable`, with the key of its earlier answers.
    fn ask_registry<T>(
        &self,
        endpoint: &Endpoint,
        wanted: &Image,
        name: &ImageName,
        consume: Consumer<'_, T>,
        allowance: &Allowance,
        unreachable: &mut Vec<(String, Blob)>,
    ) -> Result<Option<T>, String> {
        let place = &endpoint.host;
        let login = match (&wanted.login, &self.sources.logins) {
            (Some(config), _) => Login::find(config, place)?,
            (None, Some(file)) => allowance.block_on(registry::credential_store::login(
                &login::read(file)?,
                place,
            ))??,
            (None, None) => Login::default(),
        };
        let key = resolved::key(place, name, &login);
        match allowance.block_on(Registry::find(endpoint, name, login, &self.sources))? {
            Ok(Some((registry, draft))) => {
                let resolved = Resolved::share(&self.downloads, &key, place, name, draft);
                consume(Found::Remote(place, resolved, Some(&registry))).map(Some)
            }
            Ok(None) => Ok(None),
            Err(Failure::Refused(why)) => Err(why),
            Err(Failure::Unreachable(why) | Failure::Transient(why, _)) => {
                unreachable.push((place.clone(), key));
                Err(why)
            }
        }
    }

    fn build_resolved(
        &self,
        source: Source<'_>,
        resolved: Resolved,
        registry: Option<&Registry<'_>>,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<Pulled<'_>, String> {
        let host = source.place;
        let unpack_layer = |layer: &(Digest, u64), plain: &Digest, tree: LayerWriter| {
            let (blob, mut origin) = (
                resolved::layer(host, layer),
                registry::Layer(registry, &layer.0),
            );
            let obtaining = self
                .downloads
                .obtain(&blob, &mut origin, Retries::default());
            let entry = allowance
                .block_on(obtaining)?
                .map_err(Failure::into_message)?;
            let packed = Some((&layer.0, layer.1));
            File::open(entry.path())
                .and_then(|file| unpack(file, Expected { packed, plain }, tree, allowance))
                .map_err(|error| error.to_string())
        };
        // A registry grants access by repository.
        let scope = (source.login.as_ref()).map(|_| format!("{host}/{}", source.name.repository));
        self.build(
            source,
            &resolved.into_draft(),
            first,
            allowance,
            |_| scope.clone(),
            unpack_layer,
        )
    }

    /// Unpacks the missing layers of an image with `unpack_layer`, and then stores its record.
    fn build<Layer>(
        &self,
        Source { name, place, login }: Source<'_>,
        draft: &Draft<Layer>,
        first: Option<u32>,
        allowance: &Allowance,
        scope: impl Fn(&Layer) -> Option<String>,
        unpack_layer: impl Fn(&Layer, &Digest, LayerWriter) -> Result<(), String>,
    ) -> Result<Pulled<'_>, String> {
        let config: Config = parse(&draft.config)?;
        crate::platform::check_image(name, &draft.config)?;
        let digests = config.layers(draft.layers.len())?;
        let mut wanted: Vec<_> = draft.layers.iter().zip(digests).collect();
        // A layer changes nothing on top of itself. Many images repeat the empty layer.
        wanted.dedup_by_key(|(_, digest)| *digest);
        let mut layers = Vec::new();
        for &(layer, digest) in &wanted {
            layers.push(self.stored_id(layers.last(), digest, scope(layer).as_deref(), first));
        }
        let pinned = self.layers.pin(names_of(&layers, first));
        let (count, mut lower) = (layers.len(), Vec::new());
        for ((layer, plain), id) in wanted.into_iter().zip(&layers) {
            let stored = name_of(id, first);
            self.layers.ensure(&stored, allowance, place, |to| {
                let tree =
                    LayerWriter::new(to, &lower, first).map_err(|error| error.to_string())?;
                unpack_layer(layer, plain, tree)?;
                tracing::info!(image = %name, "unpacked layer {} of {count}", lower.len() + 1);
                Ok(())
            })?;
            lower.push(self.layers.path(&stored));
        }
        let record = Record {
            name: name.cache_key(),
            layers,
            process: config.config.unwrap_or_default(),
        };
        let access = self.access_after(name, &record, login);
        let health = crate::health::of_config(&draft.config);
        let stored = crate::health::RecordWithHealth { record, health };
        let port = crate::ports::lowest_port(&draft.config);
        self.keep(
            name,
            &stored,
            Some(crate::digest_of(&draft.config)),
            port,
            &access,
        )
        .map_err(|error| error.to_string())?;
        Ok((stored.record, pinned))
    }
}
