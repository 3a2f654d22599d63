//! Reads the configuration of an image without downloading its layers.

use shoal_agent::image::{Config, Digest, ImageHealth, ImageName, Process, Version};
use shoal_api::Image;
use shoal_host::cancel::Cancel;

use crate::allowance::Allowance;
use crate::health::{self, RecordWithHealth};
use crate::layers::chain_id;
use crate::layout::parse;
use crate::ports::{lowest_exposed, lowest_port};
use crate::pull::Found;
use crate::{Images, digest_of, failed};

/// What is known about an image without its layers.
#[derive(Debug, Default, PartialEq, Eq, serde::Deserialize)]
pub struct Description {
    /// The digest of its configuration.
    pub digest: Option<Digest>,
    /// The command, environment and user of its process.
    pub process: Process,
    /// Its `HEALTHCHECK`.
    pub health: Option<ImageHealth>,
    /// The lowest TCP port that it exposes.
    pub lowest_port: Option<u16>,
    /// The digest under which a registry serves it to all platforms.
    #[serde(skip)]
    pub manifest: Option<Digest>,
    /// The architectures that it has. Empty if they are unknown.
    #[serde(skip)]
    pub architectures: Vec<String>,
    /// Whether the cache has the same build under this name.
    #[serde(skip)]
    pub matches_cache: bool,
}

impl Description {
    /// Describes an image by its execution parameters, as a Docker daemon reports them.
    pub fn of_parameters(digest: Option<Digest>, parameters: serde_json::Value) -> Option<Self> {
        Some(Description {
            digest,
            lowest_port: lowest_exposed(&parameters),
            process: serde_json::from_value(parameters).ok()?,
            ..Description::default()
        })
    }
}

impl Images {
    /// Describes a cached image.
    pub fn inspect_cached(&self, wanted: &Image) -> Option<Description> {
        let name = ImageName::of(wanted).ok()?;
        let architectures = name
            .loaded_id()
            .and_then(|it| self.loaded_architectures(it));
        Some(Description {
            architectures: architectures.unwrap_or_default(),
            ..self.describe(&name)?
        })
    }

    fn describe(&self, name: &ImageName) -> Option<Description> {
        serde_json::from_slice(&std::fs::read(self.record_path(name)).ok()?).ok()
    }

    /// Describes the image that a pull would get. It blocks like [`Images::provide`].
    ///
    /// # Errors
    /// The error of each source.
    pub fn inspect(&self, wanted: &Image, cancel: &Cancel) -> Result<Description, String> {
        let name = ImageName::of(wanted)?;
        self.layers.make().map_err(|error| error.to_string())?;
        let allowance = Allowance::new(&self.home, cancel.clone());
        let found = self.search(wanted, &name, &allowance, &|found| {
            let indexed = match &found {
                Found::Local(_, draft) => Some(draft.architectures.clone()),
                Found::Remote(_, _, registry) => registry.map(|it| it.architectures.clone()),
            };
            let (count, bytes, manifest) = match found {
                Found::Local(_, draft) => (draft.layers.len(), draft.config.clone(), None),
                Found::Remote(_, resolved, registry) => {
                    let draft = resolved.into_draft();
                    (
                        draft.layers.len(),
                        draft.config,
                        registry.and_then(|it| it.manifest.clone()),
                    )
                }
            };
            let config: Config = parse(&bytes)?;
            let mut layers = config.layers(count)?.to_vec();
            layers.dedup();
            let top = layers
                .iter()
                .fold(None, |lower, it| Some(chain_id(lower.as_ref(), it)));
            let process = config.config.unwrap_or_default();
            let matches_cache = self
                .record(&name)
                .is_some_and(|it| it.layers.last() == top.as_ref() && it.process == process);
            let (digest, health) = (Some(digest_of(&bytes)), Some(health::of_config(&bytes)));
            // Private layers have other ids.
            let matches_cache =
                matches_cache || self.describe(&name).is_some_and(|it| it.digest == digest);
            Ok(Description {
                digest,
                process,
                health,
                lowest_port: lowest_port(&bytes),
                manifest,
                // A site's copy of a registry's answer lacks the index.
                architectures: indexed.map_or_else(Vec::new, |all| match all.is_empty() {
                    true => crate::platform::of_config(&bytes),
                    false => all,
                }),
                matches_cache,
            })
        });
        let found = found.map_err(|why| failed(wanted, &why))?;
        if let Some(digest) = found.manifest.clone().filter(|_| found.matches_cache) {
            // A running service that adopts this digest must still restart without the registry.
            self.alias(
                &name,
                &ImageName {
                    version: Version::Digest(digest),
                    ..name.clone()
                },
            );
        }
        Ok(found)
    }

    /// Caches an image under a second name, unless that name is taken. After an error, that name needs a pull.
    pub(crate) fn alias(&self, known: &ImageName, name: &ImageName) {
        if !self.record_path(name).exists()
            && let Some((mut record, access)) = self.record_with_access(known)
            && let Some(Description {
                digest,
                health: Some(health),
                lowest_port,
                ..
            }) = self.describe(known)
        {
            record.name = name.cache_key();
            let stored = RecordWithHealth { record, health };
            if let Err(error) = self.keep(name, &stored, digest, lowest_port, &access) {
                tracing::warn!(image = %name, %error, "cannot cache an image under this name");
            }
        }
    }
}
