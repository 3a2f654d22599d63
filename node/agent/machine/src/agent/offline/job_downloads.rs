//! Downloads the image and the files of a site job when its pin arrives, so that a run needs no uplink.
//!
//! Runs do not wait for this. A failed download is repeated for as long as the agent holds the pin.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::task::Demand;
use shoal_api::{TaskKey, TaskSpec};
use shoal_site::fault::{Fault, Kind};

use crate::agent::Agent;
use crate::io::{Output, Start, Timer};
use crate::limits::{JOB_DOWNLOAD_RETRY_MAX, JOB_DOWNLOAD_RETRY_MIN};

/// A download that has not succeeded yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Download {
    /// Why the last attempt failed.
    error: Option<Arc<str>>,
    backoff: Duration,
}

impl Agent {
    /// Starts an attempt, if the pin is that of a site job with something to download.
    pub(crate) fn download_for_job(&mut self, pin: &TaskKey) {
        let standing = self
            .store
            .get(pin)
            .filter(|it| it.kill.is_none() && !it.is_ended());
        let spec = standing.map(|it| &it.assignment.spec);
        if spec.is_some_and(|it| {
            it.site().is_some() && (it.image().is_some() || !it.uris().is_empty())
        }) {
            self.pins.downloads.entry(pin.clone()).or_default();
            self.io.emit(Output::Prepare(self.order(pin, Start::Again)));
        } else {
            self.cancel_job_download(pin);
        }
    }

    /// The answer to [`Output::Prepare`] for a pin.
    pub(crate) fn job_prepared(&mut self, task: &TaskKey, result: Result<(), Arc<str>>) {
        let last = self.pins.downloads.remove(task).unwrap_or_default();
        if let error @ Some(_) = result.err() {
            let backoff = (last.backoff * 2).clamp(JOB_DOWNLOAD_RETRY_MIN, JOB_DOWNLOAD_RETRY_MAX);
            self.pins
                .downloads
                .insert(task.clone(), Download { error, backoff });
            self.io.schedule(Timer::JobDownload(task.clone()), backoff);
        }
    }

    /// Stops the download of a pin, if it has one.
    pub(crate) fn cancel_job_download(&mut self, pin: &TaskKey) {
        if self.pins.downloads.remove(pin).is_some() {
            self.io.timers.stop(&Timer::JobDownload(pin.clone()));
            self.io.cancel(pin);
        }
    }

    /// The jobs that could not run without the uplink.
    pub(crate) fn job_faults(&self) -> impl Iterator<Item = Fault> {
        self.pins.downloads.iter().filter_map(|(pin, download)| {
            let job = self.store.get(pin)?.spec().local_job()?.name.as_str();
            Some(match &download.error {
                Some(error) => Fault::new(Kind::JobUnprepared, job, 0, error),
                None => Fault::new(Kind::JobPreparing, job, 0, ""),
            })
        })
    }

    /// During a cut, the run of a site job takes the image that the agent has, even with `pull = "always"`.
    pub(crate) fn skip_pull_while_cut_off(&self, run: &mut TaskSpec) {
        if self.is_connected() || run.site().is_none() {
            return;
        }
        for demand in run.demands.iter_mut() {
            if let Demand::Image(image) = demand {
                image.fresh = false;
            }
        }
    }
}
