//! Completes one download, from neighbours and from its origin, as [`next_step`] decides.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use shoal_agent::image::sharing::{Holding, Phase, Step, next_step, replica};
use shoal_api::NodeId;
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::time::sleep;

use super::{Action, Blob, Downloads, Entry, Origin, Sink};
use crate::limits;
use crate::retry::{Failure, Retries};

pub(super) struct Transfer<'a> {
    downloads: &'a Downloads,
    entry: Entry<'a>,
    /// The neighbours that have supplied bytes.
    suppliers: BTreeSet<NodeId>,
    /// The neighbours that have stalled or may have supplied damaged bytes.
    ignored: BTreeSet<NodeId>,
    /// The greatest length so far, and when it was reached.
    progress: (u64, Instant),
}

impl<'a> Transfer<'a> {
    pub fn new(downloads: &'a Downloads, entry: Entry<'a>) -> Transfer<'a> {
        let progress = (entry.length(), Instant::now());
        Transfer {
            downloads,
            entry,
            suppliers: BTreeSet::new(),
            ignored: BTreeSet::new(),
            progress,
        }
    }

    /// Returns the verified blob. Damaged content is discarded, and is an error only if the origin sent all of it.
    pub async fn run(
        mut self,
        mut origin: Option<&mut impl Origin>,
        retries: Retries,
    ) -> Result<Entry<'a>, Failure> {
        loop {
            let is_truncated = self.entry.is_whole() && self.entry.room() > 0;
            let is_resumed = self.entry.length() > 0 || is_truncated;
            self.fill(origin.as_deref_mut(), retries).await?;
            let Some(expected) = self.entry.blob.digest.clone() else {
                return Ok(self.entry);
            };
            let actual = self.entry.digest().await?;
            if actual == expected {
                return Ok(self.entry);
            }
            counter(&catalogue::AGENT_DOWNLOAD_FAULTS, &["digest"]).increment(1);
            tracing::warn!(%expected, %actual, "discarding a download with the wrong digest");
            self.entry.restart(None)?;
            if !is_resumed && self.suppliers.is_empty() {
                let (actual, expected) = (actual.hexadecimal(), expected.hexadecimal());
                return Err(
                    format!("digest mismatch: its SHA-256 is {actual}, not {expected}").into(),
                );
            }
            // If the damage may be local, the neighbours get another chance.
            self.ignored.extend(
                std::mem::take(&mut self.suppliers)
                    .into_iter()
                    .filter(|_| !is_resumed),
            );
            self.progress = (0, Instant::now());
        }
    }

    async fn fill(
        &mut self,
        mut origin: Option<&mut impl Origin>,
        fresh: Retries,
    ) -> Result<(), Failure> {
        let (mut phase, mut retries, mut failed_at) =
            (Phase::Following, fresh, self.entry.length());
        let mut is_whole = false;
        while !is_whole && !self.entry.is_whole() {
            let own = self.entry.publish(phase);
            let others = self.downloads.survey(&self.entry.blob, &self.ignored).await;
            phase = Phase::Following;
            match (next_step(self.downloads.node(), own, &others), &mut origin) {
                (Step::Follow(node), _) => is_whole = self.follow(node).await?,
                (Step::Claim | Step::Download, None) => {
                    return Err("no agent of the site has it".to_owned().into());
                }
                (Step::Claim, Some(_)) => {
                    phase = Phase::Claiming;
                    if own.phase == phase {
                        sleep(limits::SHARING_POLL).await;
                    }
                }
                (Step::Download, Some(origin)) => {
                    match self.download(&mut **origin, others).await {
                        Ok(is_done) => is_whole = is_done,
                        Err(failure) => {
                            if self.entry.length() > failed_at {
                                (retries, failed_at) = (fresh, self.entry.length());
                            }
                            self.back_off(&mut retries, failure).await?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Waits before a retry, and lets a neighbour try meanwhile. In a site, a download that has
    /// begun survives an outage of the uplink.
    async fn back_off(&mut self, retries: &mut Retries, failure: Failure) -> Result<(), Failure> {
        self.entry.publish(Phase::Following);
        self.entry.save()?;
        let is_patient =
            !self.is_stalled() && self.entry.length() > 0 && self.downloads.site.get().is_some();
        if is_patient {
            retries.extend();
        }
        retries.wait(failure).await
    }

    fn is_stalled(&mut self) -> bool {
        if self.entry.length() > self.progress.0 {
            self.progress = (self.entry.length(), Instant::now());
        }
        self.progress.1.elapsed() > limits::SITE_STALL
    }

    /// Copies from a neighbour while it has more or downloads. Returns whether the end is reached.
    async fn follow(&mut self, node: NodeId) -> io::Result<bool> {
        while !self.entry.is_whole() {
            let offset = self.entry.publish(Phase::Following).length;
            let answer = self
                .downloads
                .ask(node, &self.entry.blob, Action::Read(offset))
                .await;
            let (theirs, piece) = answer.map(|it| (it.holding, it.piece)).unwrap_or_default();
            if piece.len() as u64 > self.entry.room() || piece.is_empty() && self.is_stalled() {
                self.ignored.insert(node);
                return Ok(false);
            }
            if !piece.is_empty() || theirs.phase == Phase::Complete {
                self.suppliers.insert(node);
            }
            self.entry.append(&piece)?;
            counter(&catalogue::AGENT_DOWNLOAD_BYTES, &["site"]).increment(piece.len() as u64);
            let has_all = self.entry.length() >= theirs.length;
            if has_all && theirs.phase == Phase::Complete {
                break;
            }
            if piece.is_empty() {
                self.entry.save()?;
            }
            if has_all || piece.is_empty() {
                sleep(limits::SHARING_POLL).await;
                if theirs.phase != Phase::Downloading {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Downloads to the end, or returns false if a neighbour takes over.
    async fn download(
        &mut self,
        origin: &mut impl Origin,
        others: Vec<(NodeId, Holding)>,
    ) -> Result<bool, Failure> {
        let (downloads, entry) = (self.downloads, &mut self.entry);
        let (own, blob) = (entry.publish(Phase::Downloading), entry.blob.clone());
        let requests = async {
            while !entry.is_whole() {
                let before = entry.length();
                if origin
                    .request(&mut Sink::open(downloads, entry).await)
                    .await?
                {
                    break;
                }
                if downloads.bandwidth() > 0 {
                    // Sync now, because the rate limit pauses the download next.
                    entry.save()?;
                }
                if entry.length() <= before {
                    return Err(Failure::Transient(
                        "the transfer ended early".to_owned(),
                        None,
                    ));
                }
            }
            Ok(true)
        };
        tokio::select! {
            biased;
            () = lead(downloads, &blob, own, others, &self.ignored) => Ok(false),
            result = requests => result,
        }
    }
}

/// Keeps a second copy on a neighbour while this agent is the site's downloader.
async fn lead(
    downloads: &Downloads,
    blob: &Blob,
    own: Holding,
    mut others: Vec<(NodeId, Holding)>,
    ignored: &BTreeSet<NodeId>,
) {
    while next_step(downloads.node(), own, &others) == Step::Download {
        if let Some(node) = replica(&others) {
            tokio::spawn(downloads.ask(node, blob, Action::Replicate));
        }
        sleep(limits::SHARING_SURVEY).await;
        others = downloads.survey(blob, ignored).await;
    }
}
