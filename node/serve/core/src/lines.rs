//! Coalesces requests for long listings: one writer serves all waiting clients, and streams while
//! it writes.
//!
//! A client receives only a listing that was started after its request. If there is none, it waits
//! for the current writer and then starts the next listing from a newer view. So ten polling
//! clients cost one thread, and no response is older than its request. The caller supplies the
//! serialization and the current view.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http::StatusCode;
use shoal_api::Index;
use shoal_http::reply::{self, Held, Reply};
use shoal_master::View;
use tokio::sync::{Mutex, mpsc, watch};

use crate::route::Listing;

/// The number of chunks after which streaming starts. A shorter listing is sent whole, with its
/// length.
const AHEAD: usize = 2;
/// Chunks queued for one client. Full: its sender waits.
const WAITING: usize = 4;

/// One queue for each long, frequently requested listing.
#[derive(Debug, Default)]
pub struct Lines {
    state: Line,
    summary: Line,
}

impl Lines {
    /// The queue for a listing, or `None` if the listing is short or paginated.
    pub fn of(&self, listing: Listing) -> Option<&Line> {
        match listing {
            Listing::State => Some(&self.state),
            Listing::Summary => Some(&self.summary),
            Listing::Slaves
            | Listing::Frameworks
            | Listing::Tasks
            | Listing::Roles
            | Listing::Registry => None,
        }
    }
}

/// The clients that wait for one listing.
#[derive(Debug)]
pub struct Line {
    /// Held by the writer until the listing is complete.
    turn: Arc<Mutex<()>>,
    /// The most recently started listing, while any client is receiving it.
    newest: watch::Sender<Weak<Writing>>,
}

/// A listing that is in progress or complete.
#[derive(Debug)]
struct Writing {
    index: Index,
    progress: watch::Sender<Progress>,
    _held: Held,
}

#[derive(Debug, Default)]
struct Progress {
    pieces: Vec<Bytes>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// More chunks follow.
    #[default]
    Growing,
    /// The listing is complete.
    Whole,
    /// The writer panicked. The partial listing must not be sent.
    Broken,
}

/// The listing that a client receives.
#[derive(Debug)]
pub enum Shared {
    /// The complete listing.
    Whole(Written),
    /// Chunks that arrive until the channel closes.
    Growing(mpsc::Receiver<Bytes>, Held),
}

impl Default for Line {
    fn default() -> Line {
        Line {
            turn: Arc::default(),
            newest: watch::Sender::new(Weak::new()),
        }
    }
}

impl Line {
    /// Returns a listing at this index or a newer one. It shares another request's listing, or
    /// calls `write` on the result of `moment`, which supplies a current ledger view and a permit
    /// to hold the listing in memory.
    ///
    /// # Errors
    /// The errors of `moment`, or 500 if the writer panicked.
    pub async fn share(
        &self,
        index: Index,
        moment: impl Future<Output = Result<(View, Held), Box<Reply>>>,
        write: impl FnOnce(&View, &mut dyn FnMut(Bytes)) + Send + 'static,
    ) -> Result<Shared, Box<Reply>> {
        let mut newest = self.newest.subscribe();
        let turn = loop {
            newest.mark_unchanged();
            if let Some(writing) = self.begun_after(index) {
                return writing.send().await;
            }
            tokio::select! {
                turn = Arc::clone(&self.turn).lock_owned() => break turn,
                _ = newest.changed() => {}
            }
        };
        if let Some(writing) = self.begun_after(index) {
            return writing.send().await;
        }
        let (view, held) = moment.await?;
        let writing = Arc::new(Writing {
            index: view.index,
            progress: watch::Sender::default(),
            _held: held,
        });
        self.newest.send_replace(Arc::downgrade(&writing));
        let writer = Arc::clone(&writing);
        tokio::task::spawn_blocking(move || {
            let progress = &writer.progress;
            let mut sink = |piece| progress.send_modify(|progress| progress.pieces.push(piece));
            let stage = match catch_unwind(AssertUnwindSafe(|| write(&view, &mut sink))) {
                Ok(()) => Stage::Whole,
                Err(_) => Stage::Broken,
            };
            progress.send_modify(|progress| progress.stage = stage);
            drop(turn);
        });
        writing.send().await
    }

    fn begun_after(&self, index: Index) -> Option<Arc<Writing>> {
        let newest = self.newest.borrow().upgrade();
        let serves = |writing: &Arc<Writing>| {
            writing.index >= index && writing.progress.borrow().stage != Stage::Broken
        };
        newest.filter(serves)
    }
}

impl Writing {
    /// Sends the listing to one more client.
    async fn send(self: Arc<Writing>) -> Result<Shared, Box<Reply>> {
        let mut progress = self.progress.subscribe();
        let begun = |progress: &Progress| {
            progress.stage != Stage::Growing || progress.pieces.len() >= AHEAD
        };
        let (stage, pieces) = {
            let progress = progress.wait_for(begun).await;
            let progress = progress.expect("who writes is held");
            (progress.stage, progress.pieces.clone())
        };
        match stage {
            Stage::Whole => Ok(Shared::Whole(Written { pieces, held: self })),
            Stage::Broken => {
                let status = StatusCode::INTERNAL_SERVER_ERROR;
                let why = "Cannot generate the response; see this master's log for the reason";
                Err(Box::new(reply::text(status, why)))
            }
            Stage::Growing => {
                let (to, pieces) = mpsc::channel(WAITING);
                tokio::spawn(Arc::clone(&self).hand_on(progress, to));
                Ok(Shared::Growing(pieces, self))
            }
        }
    }

    /// Forwards each chunk as soon as it is written. If the writer panics, the response never ends,
    /// because an end would make it look complete.
    async fn hand_on(
        self: Arc<Writing>,
        mut progress: watch::Receiver<Progress>,
        to: mpsc::Sender<Bytes>,
    ) {
        let mut sent = 0;
        loop {
            let (next, stage) = {
                let progress = progress.borrow_and_update();
                (progress.pieces[sent..].to_vec(), progress.stage)
            };
            sent += next.len();
            for piece in next {
                if to.send(piece).await.is_err() {
                    return;
                }
            }
            if stage == Stage::Whole {
                return;
            }
            tokio::select! {
                _ = progress.changed() => {}
                () = to.closed() => return,
            }
        }
    }
}

/// A serialized listing, with the permit to hold it in memory until it is sent.
#[derive(Debug)]
pub struct Written {
    /// The chunks, in order.
    pub pieces: Vec<Bytes>,
    /// Released once the chunks are sent.
    pub held: Held,
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use shoal_api::{Bugs, Instant, Term};
    use shoal_master::State;
    use shoal_quorum::Membership;

    use super::*;

    fn view(index: u64) -> View {
        View {
            state: Arc::new(State::new(Bugs::NONE)),
            index: Index(index),
            time: Instant::ZERO,
            age: Duration::ZERO,
            leader: None,
            term: Term(1),
            membership: Membership::of(&[]),
            progress: Vec::new(),
            missing: Vec::new(),
            replace_dead: Duration::ZERO,
        }
    }

    /// The number of concurrent clients.
    const ASKERS: u64 = 10;

    /// A ledger that applies entries continuously.
    #[derive(Debug, Default)]
    struct World {
        line: Line,
        applied: Arc<AtomicU64>,
        writes: Arc<AtomicU64>,
    }

    impl World {
        /// Requests the listing and collects the response. Each chunk holds the index at which it
        /// was written.
        async fn ask(&self, pieces: usize) -> (usize, Held) {
            let asked = self.applied.fetch_add(1, Ordering::Relaxed) + 1;
            let moment = async {
                let held: Held = Arc::new(());
                Ok::<_, Box<Reply>>((view(self.applied.load(Ordering::Relaxed)), held))
            };
            let (writes, applied) = (Arc::clone(&self.writes), Arc::clone(&self.applied));
            let write = move |view: &View, sink: &mut dyn FnMut(Bytes)| {
                writes.fetch_add(1, Ordering::Relaxed);
                // Write nothing until all clients have sent their requests, however fast this
                // thread is.
                while applied.load(Ordering::Relaxed) < ASKERS {
                    std::thread::yield_now();
                }
                (0..pieces).for_each(|_| sink(Bytes::from(view.index.to_string())));
            };
            let shared = self.line.share(Index(asked), moment, write).await;
            let (sent, held) = match shared.expect("there is a moment") {
                Shared::Whole(Written { pieces, held }) => (pieces, held),
                Shared::Growing(mut growing, held) => {
                    let mut all = Vec::new();
                    while let Some(piece) = growing.recv().await {
                        all.push(piece);
                    }
                    (all, held)
                }
            };
            for piece in &sent {
                let told: u64 = std::str::from_utf8(piece).unwrap().parse().unwrap();
                assert!(told >= asked, "{told} is older than {asked}");
            }
            (sent.len(), held)
        }
    }

    #[tokio::test]
    async fn many_cost_little_and_nobody_hears_old_news() {
        for pieces in [1, 1000] {
            let world = Arc::new(World::default());
            let mut all = tokio::task::JoinSet::new();
            for _ in 0..ASKERS {
                let world = Arc::clone(&world);
                all.spawn(async move { world.ask(pieces).await });
            }
            let sent = all.join_all().await;
            assert!(sent.iter().all(|(sent, _)| *sent == pieces));
            let writes = world.writes.load(Ordering::Relaxed);
            assert!(writes <= 2, "{writes} times for ten who ask at once");
        }
    }

    #[tokio::test]
    async fn nobody_joins_a_listing_whose_writer_broke() {
        let line = Line::default();
        let moment = || async {
            let held: Held = Arc::new(());
            Ok::<_, Box<Reply>>((view(1), held))
        };
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let breaks = move |_: &View, sink: &mut dyn FnMut(Bytes)| {
            (0..AHEAD).for_each(|_| sink(Bytes::from_static(b"half")));
            ended.recv().expect("this writer breaks");
        };
        let sent = line.share(Index(1), moment(), breaks).await;
        assert!(matches!(sent, Ok(Shared::Growing(..))));
        drop(end);
        // The writer holds the lock until it has published its final state.
        drop(line.turn.lock().await);
        let write = |_: &View, sink: &mut dyn FnMut(Bytes)| sink(Bytes::from_static(b"whole"));
        let again = line.share(Index(1), moment(), write).await;
        assert!(matches!(again, Ok(Shared::Whole(_))));
    }
}
