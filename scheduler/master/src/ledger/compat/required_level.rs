//! The format level that each command requires.
//!
//! Every variant is listed, so a new one does not compile until it has a level. A released variant
//! that carries a new nested variant needs an arm with a guard.

use shoal_api::job::{JobSpec, Step, Trigger};
use shoal_api::service::Verdict;
use shoal_api::task::Demand;
use shoal_api::{Feature, FormatLevel};
use shoal_builtin::jobs::arguments;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, RunsCommand, ServicesCommand};
use shoal_offers::{AgentOrder, OffersCommand};

use crate::ledger::batch;
use crate::ledger::drains::command::DrainCommand;
use crate::ledger::metadata::CharterCommand;
use crate::ledger::state::LedgerCommand;

impl LedgerCommand {
    /// The lowest level at which every master can decode and apply this command.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            LedgerCommand::Offers(command) => of_offers(command),
            LedgerCommand::Placed(_) => Feature::DirectPlacement.level(),
            LedgerCommand::Runs(command) => of_runs(command),
            LedgerCommand::Services(command) => of_services(command),
            LedgerCommand::Jobs(command) => of_jobs(command),
            LedgerCommand::Charter(command) => of_charter(command),
            LedgerCommand::Batch(steps) => steps
                .iter()
                .map(batch::Step::required_level)
                .fold(Feature::Batches.level(), Ord::max),
            LedgerCommand::LevelRaised(level) => *level,
            LedgerCommand::Drains(DrainCommand::Start(_, it)) if it.move_volumes => {
                Feature::VolumeCopies.level()
            }
            LedgerCommand::Drains(_) => Feature::Drains.level(),
            LedgerCommand::Kv(_) => Feature::CoordinationStore.level(),
            LedgerCommand::Records(_) => Feature::Records.level(),
            LedgerCommand::PinsWanted(_) => Feature::Sites.level(),
        }
    }
}

impl batch::Step {
    /// The level that this step requires as a command of its own.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            Self::Services(command) => of_services(command),
            Self::Jobs(command) => of_jobs(command),
            Self::Records(_) => Feature::Records.level(),
        }
    }
}

fn of_offers(command: &OffersCommand) -> FormatLevel {
    match command {
        OffersCommand::AgentOrdered(
            AgentOrder::FinishDrain { .. } | AgentOrder::CancelDrain { .. },
        ) => Feature::Drains.level(),
        OffersCommand::TaskStatus { updates, .. }
            if updates.iter().any(|update| update.source.pid().is_some()) =>
        {
            Feature::ExecutorPids.level()
        }
        OffersCommand::Room {
            room: shoal_api::Room::ShuttingDown,
            ..
        } => Feature::ShutdownNotice.level(),
        OffersCommand::SessionOpened { .. }
        | OffersCommand::SessionClosed { .. }
        | OffersCommand::LeaseEnded { .. }
        | OffersCommand::Subscribed { .. }
        | OffersCommand::Disconnected { .. }
        | OffersCommand::FrameworkRemoved { .. }
        | OffersCommand::OffersMade { .. }
        | OffersCommand::Accepted { .. }
        | OffersCommand::Declined { .. }
        | OffersCommand::Rescinded { .. }
        | OffersCommand::Suppressed { .. }
        | OffersCommand::Revived { .. }
        | OffersCommand::Kill { .. }
        | OffersCommand::TaskStatus { .. }
        | OffersCommand::Acknowledged { .. }
        | OffersCommand::Operated { .. }
        | OffersCommand::OperationAcknowledged { .. }
        | OffersCommand::OperationsReconciled { .. }
        | OffersCommand::AgentOperated { .. }
        | OffersCommand::WeightsUpdated { .. }
        | OffersCommand::FrameworkUpdated { .. }
        | OffersCommand::SubscribedWith { .. }
        | OffersCommand::AgentOrdered(..)
        | OffersCommand::QuotasChanged(..)
        | OffersCommand::Room { .. }
        | OffersCommand::Maintenance(..)
        | OffersCommand::Lends(..)
        | OffersCommand::Dismissed(..) => FormatLevel::FIRST,
    }
}

fn of_runs(command: &RunsCommand) -> FormatLevel {
    match command {
        RunsCommand::Create(..) | RunsCommand::Kill(..) => FormatLevel::FIRST,
        RunsCommand::CreateWithSecrets(..) => Feature::Secrets.level(),
        RunsCommand::CreateWithDemands(..) => Feature::Containers.level(),
    }
}

fn of_services(command: &ServicesCommand) -> FormatLevel {
    let is_guarded = |change: &ServiceChange| {
        let verdict = change.wanted.spec().map(|spec| spec.trial.verdict);
        matches!(verdict, Some(Verdict::Guarded { .. }))
    };
    let has_new_fields = |change: &ServiceChange| {
        change.wanted.spec().is_some_and(|spec| {
            !spec.holding.disk_selectors().is_empty() || spec.task_level() > FormatLevel::FIRST
        })
    };
    if let ServicesCommand::Change { changes, .. } = command
        && let Some(level) = changes.iter().filter_map(of_tasks).max()
    {
        return level;
    }
    if let ServicesCommand::ChangeIndexes { change, .. } = command
        && let Some(level) = of_tasks(change)
    {
        return level;
    }
    match command {
        ServicesCommand::Change { changes, .. } if changes.iter().any(is_guarded) => {
            Feature::GuardedUpdates.level()
        }
        ServicesCommand::Change { changes, .. } if changes.iter().any(has_new_fields) => {
            Feature::TaskOptions.level()
        }
        ServicesCommand::Change { .. }
        | ServicesCommand::Cancel { .. }
        | ServicesCommand::Steer { .. }
        | ServicesCommand::Resize(..)
        | ServicesCommand::Kill { .. }
        | ServicesCommand::EndDelay(..)
        | ServicesCommand::Tick
        | ServicesCommand::Measured(..)
        | ServicesCommand::MakeRoom(..) => FormatLevel::FIRST,
        ServicesCommand::SyncAgents(..) | ServicesCommand::ChangeIndexes { .. } => {
            Feature::IndexedUpdates.level()
        }
        ServicesCommand::Prefetched(_) => Feature::Prefetch.level(),
        ServicesCommand::Transfer(command) => command.0.feature().level(),
        ServicesCommand::RemoveVolume(_) => Feature::VolumeCopies.level(),
        ServicesCommand::DiscardStopped(_) | ServicesCommand::AdoptVolumes(_) => {
            Feature::Rules6.level()
        }
        ServicesCommand::Override(_) => Feature::Overrides.level(),
        ServicesCommand::ExpectOverride(..) => Feature::RecordedOverrides.level(),
        ServicesCommand::Attribute(it) if it.0.label.is_some() => Feature::ApplySets.level(),
        ServicesCommand::Attribute(_) => Feature::ReleaseAuthors.level(),
        ServicesCommand::Verified(_) => Feature::UpdateProbes.level(),
        ServicesCommand::AdoptGenerations(_) => Feature::VolumeGenerations.level(),
        ServicesCommand::Outage(_) => Feature::MassOutages.level(),
        ServicesCommand::VolumeWritten { .. } => Feature::SeededVolumes.level(),
        ServicesCommand::VolumeTrashed { .. } => Feature::Trash.level(),
        ServicesCommand::SetDark(_) => Feature::Sites.level(),
    }
}

/// The level of a definition's tasks, from the first level whose masters check it, or of a removal that keeps volumes.
fn of_tasks(change: &ServiceChange) -> Option<FormatLevel> {
    if change.wanted == Wanted::Stopped {
        return Some(Feature::Rules6.level());
    }
    let spec = change.wanted.spec()?;
    let for_masters = spec.demands.iter().filter(|it| it.is_for_masters());
    let level = for_masters
        .map(Demand::required_level)
        .fold(spec.task_level(), Ord::max);
    level.supports(Feature::Rules4).then_some(level)
}

fn of_jobs(command: &JobsCommand) -> FormatLevel {
    let starts_in_gap = |spec: &JobSpec| match &spec.trigger {
        Trigger::Schedule(schedule) => matches!(schedule.step, Step::PeriodFromGap { .. }),
        Trigger::Parents(_) => false,
    };
    match command {
        JobsCommand::Rewind(_) => Feature::ClockRewind.level(),
        JobsCommand::Write(write) => {
            let levels = write.demands.iter().map(Demand::required_level);
            levels.fold(Feature::JobOptions.level(), FormatLevel::max)
        }
        JobsCommand::Set { spec, .. } if starts_in_gap(spec) => Feature::JobOptions.level(),
        JobsCommand::Start {
            arguments: Some(stored),
            ..
        } if arguments::needs_level_2(stored) => Feature::JobOptions.level(),
        JobsCommand::Set { .. }
        | JobsCommand::Remove(..)
        | JobsCommand::Fire { .. }
        | JobsCommand::Start { .. }
        | JobsCommand::Backfill { .. }
        | JobsCommand::Turn { .. }
        | JobsCommand::Pause(..)
        | JobsCommand::Doubt(..)
        | JobsCommand::Delivered(..)
        | JobsCommand::Stop(..)
        | JobsCommand::Succeed(..)
        | JobsCommand::Tick
        | JobsCommand::Runs(..)
        | JobsCommand::Pin(..) => FormatLevel::FIRST,
    }
}

fn of_charter(command: &CharterCommand) -> FormatLevel {
    match command {
        CharterCommand::Founded { .. }
        | CharterCommand::MasterSeen(..)
        | CharterCommand::MasterRemoved(..)
        | CharterCommand::RingSet(..)
        | CharterCommand::LifeBegan { .. } => FormatLevel::FIRST,
        CharterCommand::RegionSet(..) => Feature::Regions.level(),
    }
}
