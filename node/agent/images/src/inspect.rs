//! Reads the configuration of an image without downloading its layers.

use shoal_agent::image::{Config, Digest, ImageName, Process};
use shoal_api::Image;
use shoal_host::cancel::Cancel;

use crate::allowance::Allowance;
use crate::layout::parse;
use crate::pull::Found;
use crate::{Images, digest_of, failed};

impl Images {
    /// The digest and the configuration of a cached image.
    pub fn inspect_cached(&self, wanted: &Image) -> Option<(Option<Digest>, Process)> {
        #[derive(serde::Deserialize)]
        struct Cached {
            digest: Option<Digest>,
            process: Process,
        }
        let text = std::fs::read(self.record_path(&ImageName::of(wanted).ok()?)).ok()?;
        let record: Cached = serde_json::from_slice(&text).ok()?;
        Some((record.digest, record.process))
    }

    /// The digest and the configuration of the image that a pull would get. It blocks like [`Images::provide`].
    ///
    /// # Errors
    /// The error of each source.
    pub fn inspect(&self, wanted: &Image, cancel: &Cancel) -> Result<(Digest, Process), String> {
        let name = ImageName::of(wanted)?;
        self.layers.make().map_err(|error| error.to_string())?;
        let allowance = Allowance::new(&self.home, cancel.clone());
        let found = self.search(wanted, &name, &allowance, &|found| {
            let bytes = match found {
                Found::Local(_, draft) => draft.config.clone(),
                Found::Remote(_, resolved, _) => resolved.into_draft().config,
            };
            let config: Config = parse(&bytes)?;
            Ok((digest_of(&bytes), config.config.unwrap_or_default()))
        });
        found.map_err(|why| failed(wanted, &why))
    }
}
