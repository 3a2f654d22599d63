//! Measures a master's memory per agent and per task, in its ledger and its allocator. Connections
//! are not included.

use shoal_api::Prng;
use shoal_host::failure::Failure;
use shoal_offers::Offers;
use shoal_offers::allocator::Allocator;

use crate::Measured;
use crate::figure::Figure;
use crate::flags::MemoryFlags;
use crate::listings::{connected, fill};
use crate::processes::own_memory;

/// Runs the measurement.
///
/// # Errors
/// The ledger refuses an agent or a task.
pub(super) fn run(flags: &MemoryFlags) -> Result<Measured, Failure> {
    let mut offers = Offers::new();
    let before = own_memory()?;
    let agents = connected(&mut offers, flags.agents)?;
    let allocator = Allocator::new(Prng::new(1), &offers);
    let idle = own_memory()?;
    fill(&mut offers, &agents, flags.tasks)?;
    let busy = own_memory()?;
    // Both must stay allocated until the last sample.
    drop((allocator, offers));
    let each =
        |less: u64, more: u64, count: u32| more.saturating_sub(less) as f64 / f64::from(count);
    Ok(Measured {
        figures: vec![
            Figure::new("memory.agent", each(before, idle, flags.agents), "bytes"),
            Figure::new("memory.task", each(idle, busy, flags.tasks), "bytes"),
        ],
        setup: vec![format!(
            "{} idle agents in a ledger and an allocator, then {} running tasks, each with two environment \
             variables, a label and an acknowledged TASK_RUNNING; figures are this process's memory growth per \
             agent and per task",
            flags.agents, flags.tasks
        )],
    })
}
