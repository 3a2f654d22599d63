//! Long listings are written once for all who ask meanwhile, and sent while they are written.
//!
//! Whoever asks is sent what was begun after his question; if that is nothing, he waits for the one that is
//! being written, and begins the next, of a newer moment. So ten clients that poll cost one thread, and no
//! answer is older than its question. What deliberately does not live here: how a listing is written, and
//! when a moment is current.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http::StatusCode;
use shoal_api::Index;
use shoal_http::reply::{self, Held, Reply};
use shoal_master::View;
use tokio::sync::{Mutex, mpsc, watch};

use crate::route::Listing;

/// Pieces after which a client is sent them: what is shorter goes out as a whole, with its length.
const AHEAD: usize = 2;
/// Pieces that wait for one client. Full: his sender waits.
const WAITING: usize = 4;

/// A line for each listing that is long and often asked for.
#[derive(Debug, Default)]
pub struct Lines {
    state: Line,
    summary: Line,
}

impl Lines {
    /// Where to wait for a listing; nowhere for those that are short, or cut to what was asked.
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

/// Those who want one listing.
#[derive(Debug)]
pub struct Line {
    /// Whoever writes has it until all is written.
    turn: Arc<Mutex<()>>,
    /// What was begun last, for as long as somebody is sent it.
    newest: watch::Sender<Weak<Writing>>,
}

/// A listing that is being written, or was.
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
    /// More follows.
    #[default]
    Growing,
    /// All is there.
    Whole,
    /// The writer panicked, and nobody should be sent what there is.
    Broken,
}

/// What a client is sent.
#[derive(Debug)]
pub enum Shared {
    /// All is there.
    Whole(Written),
    /// More follows, until the channel ends.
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
    /// A listing of this index or a newer one: what somebody else has written, or what `write` makes of
    /// `moment`, which gives a current view of the ledger and the right to hold its listing in memory.
    ///
    /// # Errors
    /// Those of `moment`; 500 if the writer broke.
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
    /// Sends it to one more client.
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

    /// Hands each piece on as soon as it is there. Should the writer break, the answer never ends: an end
    /// would make it look whole.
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

/// What was written, and the right to be held in memory until it is sent.
#[derive(Debug)]
pub struct Written {
    /// In order.
    pub pieces: Vec<Bytes>,
    /// Given back once they are sent.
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

    /// How many ask at once.
    const ASKERS: u64 = 10;

    /// Entries are applied all the time.
    #[derive(Debug, Default)]
    struct World {
        line: Line,
        applied: Arc<AtomicU64>,
        writes: Arc<AtomicU64>,
    }

    impl World {
        /// Asks, and gives back all that is sent; each piece is the moment that it was written of.
        async fn ask(&self, pieces: usize) -> (usize, Held) {
            let asked = self.applied.fetch_add(1, Ordering::Relaxed) + 1;
            let moment = async {
                let held: Held = Arc::new(());
                Ok::<_, Box<Reply>>((view(self.applied.load(Ordering::Relaxed)), held))
            };
            let (writes, applied) = (Arc::clone(&self.writes), Arc::clone(&self.applied));
            let write = move |view: &View, sink: &mut dyn FnMut(Bytes)| {
                writes.fetch_add(1, Ordering::Relaxed);
                // Nothing is written before all have asked, however fast this thread is.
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
        // Whoever writes has the turn until his end was told.
        drop(line.turn.lock().await);
        let write = |_: &View, sink: &mut dyn FnMut(Bytes)| sink(Bytes::from_static(b"whole"));
        let again = line.share(Index(1), moment(), write).await;
        assert!(matches!(again, Ok(Shared::Whole(_))));
    }
}
