//! Downloads the image and the files of a site job when its pin arrives, so that a run needs no uplink.
//!
//! Runs do not wait for this. A failed download is repeated for as long as the agent holds the pin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::TaskKey;
use shoal_site::fault::{Fault, Kind};

use crate::io::{Io, Output, Spawn, Timer};
use crate::limits::{JOB_DOWNLOAD_RETRY_MAX, JOB_DOWNLOAD_RETRY_MIN};
use crate::store::Store;

/// The downloads that have not succeeded yet, by pin.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    pending: BTreeMap<TaskKey, Download>,
}

impl Downloads {
    pub fn is_pending(&self, pin: &TaskKey) -> bool {
        self.pending.contains_key(pin)
    }

    /// Starts an attempt, if the pin is that of a site job with something to download.
    pub fn start(&mut self, io: &mut Io, pin: Spawn) {
        let spec = &pin.assignment.spec;
        if spec.site().is_some() && (spec.image().is_some() || !spec.uris().is_empty()) {
            self.pending.entry(pin.task.clone()).or_default();
            io.emit(Output::Prepare(pin));
        }
    }

    /// The answer to [`Output::Prepare`] for a pin.
    pub fn finished(&mut self, io: &mut Io, task: &TaskKey, result: Result<(), Arc<str>>) {
        let last = self.pending.remove(task).unwrap_or_default();
        if let error @ Some(_) = result.err() {
            let backoff = (last.backoff * 2).clamp(JOB_DOWNLOAD_RETRY_MIN, JOB_DOWNLOAD_RETRY_MAX);
            self.pending
                .insert(task.clone(), Download { error, backoff });
            io.schedule(Timer::JobDownload(task.clone()), backoff);
        }
    }

    /// Stops the download of a pin, if it has one.
    pub fn cancel(&mut self, io: &mut Io, pin: &TaskKey) {
        if self.pending.remove(pin).is_some() {
            io.timers.stop(&Timer::JobDownload(pin.clone()));
            io.cancel(pin);
        }
    }

    /// The jobs that could not run without the uplink.
    pub fn faults(&self, store: &Store) -> impl Iterator<Item = Fault> {
        self.pending.iter().filter_map(|(pin, download)| {
            let job = store.get(pin)?.spec().local_job()?.name.as_str();
            Some(match &download.error {
                Some(error) => Fault::new(Kind::JobUnprepared, job, 0, error),
                None => Fault::new(Kind::JobPreparing, job, 0, ""),
            })
        })
    }
}

#[derive(Clone, Debug, Default)]
struct Download {
    /// Why the last attempt failed.
    error: Option<Arc<str>>,
    backoff: Duration,
}
