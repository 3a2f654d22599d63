//! Stores the `HEALTHCHECK` of each image, and a copy for each task that uses it, because a tag can move.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use shoal_agent::image::{ImageHealth, ImageName};
use shoal_api::{ContainerId, Image};

use crate::{Images, Record};

/// The copy, in the directory of a task's files.
const FILE: &str = "health.json";

/// The file of an image. Releases before 0.3 wrote only the record.
#[derive(Serialize, Deserialize)]
pub(crate) struct RecordWithHealth {
    #[serde(flatten)]
    pub record: Record,
    pub health: ImageHealth,
}

/// The check in an image's configuration. A malformed one counts as absent, so that the image can still run.
pub(crate) fn of_config(config: &[u8]) -> ImageHealth {
    let config: serde_json::Value = serde_json::from_slice(config).unwrap_or_default();
    ImageHealth::deserialize(&config["config"]).unwrap_or_default()
}

impl Images {
    /// The check of an image. `None` if the image must be pulled to find out.
    pub fn health_of_image(&self, image: &Image) -> Option<ImageHealth> {
        let text = fs::read(self.record_path(&ImageName::of(image).ok()?)).ok()?;
        Some(
            serde_json::from_slice::<RecordWithHealth>(&text)
                .ok()?
                .health,
        )
    }

    /// Copies the check of an image to a task whose files are ready.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn pin_health(&self, image: &Image, container: ContainerId) -> Result<(), String> {
        let health = self
            .health_of_image(image)
            .ok_or("the image was removed during the launch")?;
        let text = serde_json::to_vec(&health).expect("a check is plain data");
        let file = self.root_directory(container).join(FILE);
        // In a reused directory, a power cut must not restore the previous task's check.
        let _usually_absent = fs::remove_file(&file);
        fs::write(file, text)
            .map_err(|error| format!("cannot store the image's HEALTHCHECK: {error}"))
    }

    /// The copy that [`Images::pin_health`] wrote.
    ///
    /// # Errors
    /// The stored health check cannot be read.
    pub fn health_of_task(&self, container: ContainerId) -> Result<ImageHealth, String> {
        #[derive(Deserialize)]
        struct Synced {
            health: ImageHealth,
        }
        let directory = self.root_directory(container);
        pinned(&directory).or_else(|why| {
            // A power cut can lose the unsynced file. A kept root also has the health check in its
            // synced metadata.
            let text = fs::read(directory.join(crate::root::METADATA)).unwrap_or_default();
            serde_json::from_slice::<Synced>(&text)
                .ok()
                .map(|it| it.health)
                .ok_or(why)
        })
    }
}

/// The unsynced copy in the directory of a task's files.
fn pinned(directory: &Path) -> Result<ImageHealth, String> {
    let text = fs::read(directory.join(FILE)).map_err(|error| error.to_string())?;
    serde_json::from_slice(&text).map_err(|error| error.to_string())
}
