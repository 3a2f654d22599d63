//! Rejects older builds once the ledger's format level has risen.

use std::path::PathBuf;

use metrics::Gauge;
use shoal_api::FormatLevel;
use shoal_disk::DataDirectory;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_peer::SharedLevel;

/// Carries the ledger's level to the data directory, the peer handshakes and the metrics.
pub struct LevelGuard {
    directory: PathBuf,
    handshakes: SharedLevel,
    exported: Gauge,
}

impl LevelGuard {
    /// Starts at the level that the directory records.
    pub fn new(data: &DataDirectory, handshakes: SharedLevel) -> LevelGuard {
        let exported = gauge(&catalogue::LEDGER_LEVEL, &[]);
        exported.set(data.identity().level.0);
        LevelGuard {
            directory: data.folder().to_owned(),
            handshakes,
            exported,
        }
    }

    /// Applies a level that the ledger has reached.
    pub fn raise(&self, level: FormatLevel) {
        tracing::info!(format_level = %level, "format level reached");
        self.handshakes.raise(level);
        self.exported.set(level.0);
        // An older build also stops at the ledger itself, and the next start tries again.
        if let Err(error) = DataDirectory::raise_level(&self.directory, level) {
            tracing::warn!(%error, "cannot record the format level in the data directory");
        }
    }
}
