//! Downloads that resume after any interruption, that a site shares, and that respect its bandwidth limit.
//!
//! Layers, fetched files and blobs from masters differ only in their [`Origin`]. The futures here block on the disk, so
//! they run on blocking threads.

mod blob;
mod pace;
mod sink;
mod site;
mod store;
#[cfg(test)]
pub(crate) mod tests;
mod transfer;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use shoal_agent::image::Digest;
use shoal_agent::image::sharing::{Holding, Phase};
use shoal_api::NodeId;
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::pace::Pace;
use self::store::Store;
use self::transfer::Transfer;
use crate::blocking::block_on;
use crate::layout::blob_name;
use crate::sum::digest_of;
use crate::{layers, limits};

pub use self::blob::Blob;
pub(crate) use self::blob::Kind;
pub use self::sink::{Origin, Sink};
pub use self::site::{Action, Answer, Query, Site};
pub use self::store::Entry;
pub use crate::retry::{Failure, Retries};

/// The downloads of one agent.
#[derive(Debug)]
pub struct Downloads {
    store: Store,
    /// The blobs of loaded images, which neighbours can read too.
    loaded: PathBuf,
    site: OnceLock<Box<dyn Site>>,
    pace: Mutex<Pace>,
    replicas: Arc<Semaphore>,
}

/// The origin of a blob that only neighbours can supply.
enum NoOrigin {}

impl Origin for NoOrigin {
    async fn request(&mut self, _: &mut Sink<'_, '_>) -> Result<bool, Failure> {
        match *self {}
    }
}

impl Downloads {
    pub(crate) fn new(home: &Path) -> Downloads {
        for (source, cause) in [("uplink", "digest"), ("site", "neighbour")] {
            counter(&catalogue::AGENT_DOWNLOAD_BYTES, &[source]).increment(0);
            counter(&catalogue::AGENT_DOWNLOAD_FAULTS, &[cause]).increment(0);
        }
        Downloads {
            store: Store::new(home.join("downloads")),
            loaded: home.join("loaded"),
            site: OnceLock::new(),
            pace: Mutex::default(),
            replicas: Arc::new(Semaphore::new(limits::REPLICAS)),
        }
    }

    /// Shares downloads with a site from now on. An agent has one site, so later calls have no effect.
    pub fn join(&self, site: impl Site + 'static) {
        self.site.get_or_init(|| Box::new(site));
    }

    /// Completes and verifies a blob. Any progress resets `retries`, and no time limit applies.
    ///
    /// # Errors
    /// Why the last attempt failed. The progress is kept.
    pub async fn obtain(
        &self,
        blob: &Blob,
        origin: &mut impl Origin,
        retries: Retries,
    ) -> Result<Entry<'_>, Failure> {
        let mut blob = blob.clone();
        loop {
            match self.store.open(&blob)? {
                Some(entry) => return self.finish(entry, Some(origin), retries).await,
                // Without a digest, the other task's result is of no use.
                None if blob.digest.is_none() => blob.id = digest_of(blob.name().as_bytes()),
                None => sleep(limits::WAIT_POLL).await,
            }
        }
    }

    /// Like [`Downloads::obtain`], without the uplink. `None` if the site lacks the blob, or it is in progress here.
    pub(crate) async fn copy_from_site(&self, blob: &Blob) -> Option<Entry<'_>> {
        self.site.get()?;
        let entry = self.store.open(blob).ok()??;
        self.finish(entry, None::<&mut NoOrigin>, Retries::default())
            .await
            .ok()
    }

    async fn finish<'a>(
        &'a self,
        entry: Entry<'a>,
        origin: Option<&mut impl Origin>,
        retries: Retries,
    ) -> Result<Entry<'a>, Failure> {
        let mut entry = Transfer::new(self, entry).run(origin, retries).await?;
        let is_shared = self.site.get().is_some() && entry.blob.digest.is_some();
        entry.is_temporary = !is_shared && entry.blob.kind != Kind::Delivered;
        entry.complete()?;
        Ok(entry)
    }

    /// The file of a complete blob from a master, by its hexadecimal SHA-256. It is collected eventually.
    pub fn delivered(&self, sha256: &str) -> Option<PathBuf> {
        let name = Blob::delivered(&Digest::of_hexadecimal(sha256).ok()?, None).name();
        (self.store.holding(&name).phase == Phase::Complete)
            .then(|| self.store.directory.join(name))
    }

    /// Whether a blob is in progress here.
    pub(crate) fn is_active(&self, blob: &Blob) -> bool {
        !matches!(
            self.store.holding(&blob.name()).phase,
            Phase::Idle | Phase::Complete
        )
    }

    /// Moves a delivered blob to those of the loaded images.
    ///
    /// # Errors
    /// An IO error.
    pub fn keep_loaded(&self, mut entry: Entry<'_>) -> io::Result<()> {
        let path = self.loaded.join(blob_name(&entry.blob.id));
        let directory = path.parent().expect("a blob is in a directory");
        fs::create_dir_all(directory)?;
        fs::rename(entry.path(), &path)?;
        entry.is_temporary = true;
        shoal_durable::sync_path(directory)
    }

    /// Answers an authenticated neighbour. It blocks.
    ///
    /// # Errors
    /// An IO error.
    pub fn answer(self: &Arc<Self>, Query { blob, action }: Query) -> io::Result<Answer> {
        let (name, loaded) = (blob.name(), self.loaded.join(blob_name(&blob.id)));
        let stored = self.store.holding(&name);
        let (holding, path) = match fs::metadata(&loaded)
            .ok()
            .filter(|_| blob.kind == Kind::Delivered)
        {
            Some(file) => (
                Holding {
                    phase: Phase::Complete,
                    length: file.len(),
                },
                loaded,
            ),
            None => (stored, self.store.directory.join(name)),
        };
        let mut piece = Vec::new();
        match action {
            Action::Read(offset) if offset < holding.length => {
                piece = vec![0; (holding.length - offset).min(limits::SHARED_PIECE_BYTES) as usize];
                File::open(path)?.read_exact_at(&mut piece, offset)?;
            }
            Action::Replicate => self.replicate(blob),
            Action::Read(_) | Action::Report => {}
        }
        Ok(Answer {
            holding,
            uses_uplink: self.store.uses_uplink(),
            piece,
        })
    }

    fn replicate(self: &Arc<Self>, blob: Blob) {
        if let Ok(slot) = Arc::clone(&self.replicas).try_acquire_owned() {
            let own = Arc::clone(self);
            tokio::task::spawn_blocking(move || {
                drop(block_on(own.copy_from_site(&blob)));
                drop(slot);
            });
        }
    }

    /// Stores a small document for the neighbours, in place of its previous version.
    pub(crate) fn share(&self, blob: &Blob, bytes: &[u8]) -> io::Result<()> {
        if self.site.get().is_some()
            && let Some(mut entry) = self.store.open(blob)?
        {
            entry.restart(None)?;
            entry.append(bytes)?;
            entry.complete()?;
        }
        Ok(())
    }

    /// All versions of such a document in the site. One that exceeds a piece is truncated.
    pub(crate) async fn versions(&self, blob: &Blob) -> Vec<Vec<u8>> {
        let theirs = self
            .ask_all(blob, Action::Read(0))
            .await
            .into_iter()
            .map(|it| it.1.piece);
        theirs
            .chain(fs::read(self.store.directory.join(blob.name())))
            .collect()
    }

    /// The names and contents of the stored manifests.
    pub(crate) fn manifests(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let names = layers::names(&self.store.directory).into_iter();
        let names = names.filter(|it| it.starts_with(Kind::Manifest.prefix()) && !it.contains('.'));
        names.filter_map(|name| {
            fs::read(self.store.directory.join(&name))
                .ok()
                .map(|it| (name, it))
        })
    }

    /// Removes the downloads that were unused for `age` or exceed the limits, except those named in
    /// `kept`.
    pub(crate) fn collect(&self, age: Duration, kept: &BTreeSet<String>) {
        self.store.collect(age.max(limits::DOWNLOAD_GRACE), kept);
    }

    fn node(&self) -> NodeId {
        self.site.get().map_or(NodeId(0), |site| site.node())
    }

    fn bandwidth(&self) -> u64 {
        self.site.get().map_or(0, |site| site.bandwidth())
    }

    fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until this agent is within its share of the bandwidth, and returns that share.
    async fn throttle(&self) -> Option<u64> {
        loop {
            let bandwidth = self.bandwidth();
            let delay = self.pace().delay(Instant::now(), bandwidth);
            if delay.is_zero() {
                return self.pace().rate(bandwidth);
            }
            sleep(delay.min(limits::SHARING_SURVEY)).await;
        }
    }

    fn ask(
        &self,
        node: NodeId,
        blob: &Blob,
        action: Action,
    ) -> impl Future<Output = Option<Answer>> + use<> {
        let asking = self.site.get().map(|site| {
            site.ask(
                node,
                Query {
                    blob: blob.clone(),
                    action,
                },
            )
        });
        async move {
            let answer = asking?.await;
            counter(&catalogue::AGENT_DOWNLOAD_FAULTS, &["neighbour"])
                .increment(answer.is_none().into());
            answer
        }
    }

    async fn ask_all(&self, blob: &Blob, action: Action) -> Vec<(NodeId, Answer)> {
        let (mut asked, mut answers) = (JoinSet::new(), Vec::new());
        for node in self
            .site
            .get()
            .map(|site| site.neighbours())
            .unwrap_or_default()
        {
            let asking = self.ask(node, blob, action);
            asked.spawn(async move { Some((node, asking.await?)) });
        }
        while let Some(answer) = asked.join_next().await {
            answers.extend(answer.ok().flatten());
        }
        answers
    }

    /// What the neighbours have of a shared blob. It also updates this agent's share of the bandwidth.
    async fn survey(&self, blob: &Blob, ignored: &BTreeSet<NodeId>) -> Vec<(NodeId, Holding)> {
        if blob.digest.is_none() && self.bandwidth() == 0 {
            return Vec::new();
        }
        let answers = self.ask_all(blob, Action::Report).await;
        self.pace().rivals = answers.iter().filter(|it| it.1.uses_uplink).count() as u64;
        let usable = answers
            .into_iter()
            .filter(|it| blob.digest.is_some() && !ignored.contains(&it.0));
        usable
            .map(|(node, answer)| (node, answer.holding))
            .collect()
    }
}
