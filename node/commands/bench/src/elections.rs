//! Counts elections while every core is busy and no master has failed. Each one is spurious.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use shoal_host::failure::Failure;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::figure::Figure;
use crate::flags::ElectionsFlags;

/// How often the term is polled.
const LOOK: Duration = Duration::from_millis(500);

/// Threads that keep cores busy until this is dropped.
struct Busy {
    end: Arc<AtomicBool>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Busy {
    fn start(count: usize) -> Busy {
        let end = Arc::new(AtomicBool::new(false));
        let threads = (0..count).map(|_| {
            let end = Arc::clone(&end);
            std::thread::spawn(move || {
                while !end.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            })
        });
        Busy {
            threads: threads.collect(),
            end,
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.end.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread that only spins cannot fail.
            drop(thread.join());
        }
    }
}

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &ElectionsFlags) -> Result<Measured, Failure> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = flags.busy.unwrap_or(2 * cores).max(1);
    let measure = async |cluster: &Cluster| measure(flags, cluster, threads).await;
    let plan = Plan::masters(flags.masters);
    let (elections, unanswered) = plan.run(&flags.cluster, measure).await?;
    Ok(Measured {
        figures: vec![
            Figure::new("elections.false", elections as f64, "elections"),
            Figure::new("elections.unanswered", unanswered as f64, "questions"),
        ],
        setup: vec![format!(
            "{} masters on loopback; {threads} threads keep the cores busy for {} s, all at the same priority; \
             unanswered counts failed leader lookups, sent twice per second",
            flags.masters,
            flags.duration.as_secs()
        )],
    })
}

async fn measure(
    flags: &ElectionsFlags,
    cluster: &Cluster,
    threads: usize,
) -> Result<(u64, u64), Failure> {
    cluster.whole().await?;
    let before = cluster.leader().await?.term;
    let busy = Busy::start(threads);
    let until = Instant::now() + flags.duration;
    let mut unanswered = 0;
    while Instant::now() < until {
        tokio::time::sleep(LOOK).await;
        unanswered += u64::from(!cluster.is_led().await);
    }
    drop(busy);
    let after = cluster.leader().await?.term;
    Ok((after - before, unanswered))
}
