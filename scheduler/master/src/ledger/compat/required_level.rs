//! The format level that each command requires.
//!
//! Every variant is listed, so a new one does not compile until it has a level. A released variant
//! that carries a new nested variant needs an arm with a guard.

use shoal_api::FormatLevel;
use shoal_api::job::{JobSpec, Step, Trigger};
use shoal_api::service::Verdict;
use shoal_api::task::Demand;
use shoal_builtin::jobs::arguments;
use shoal_builtin::services::ServiceChange;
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
            LedgerCommand::Placed(_) => FormatLevel(3),
            LedgerCommand::Runs(command) => of_runs(command),
            LedgerCommand::Services(command) => of_services(command),
            LedgerCommand::Jobs(command) => of_jobs(command),
            LedgerCommand::Charter(command) => of_charter(command),
            LedgerCommand::Batch(steps) => steps
                .iter()
                .map(batch::Step::required_level)
                .fold(FormatLevel(3), Ord::max),
            LedgerCommand::LevelRaised(level) => *level,
            LedgerCommand::Drains(DrainCommand::Start(_, it)) if it.move_volumes => FormatLevel(3),
            LedgerCommand::Drains(_)
            | LedgerCommand::Kv(_)
            | LedgerCommand::Records(_)
            | LedgerCommand::PinsWanted(_) => FormatLevel(2),
        }
    }
}

impl batch::Step {
    /// The level that this step requires as a command of its own.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            Self::Services(command) => of_services(command),
            Self::Jobs(command) => of_jobs(command),
            Self::Records(_) => FormatLevel(2),
        }
    }
}

fn of_offers(command: &OffersCommand) -> FormatLevel {
    match command {
        OffersCommand::AgentOrdered(
            AgentOrder::FinishDrain { .. } | AgentOrder::CancelDrain { .. },
        ) => FormatLevel(2),
        OffersCommand::TaskStatus { updates, .. }
            if updates.iter().any(|update| update.source.pid().is_some()) =>
        {
            FormatLevel(2)
        }
        OffersCommand::Room {
            room: shoal_api::Room::ShuttingDown,
            ..
        } => FormatLevel(3),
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
        RunsCommand::CreateWithSecrets(..) => FormatLevel(2),
        RunsCommand::CreateWithDemands(..) => FormatLevel(3),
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
    let has_level_4_tasks = |change: &ServiceChange| {
        (change.wanted.spec()).is_some_and(|it| {
            it.task_level() == FormatLevel(4) || it.demands.iter().any(Demand::is_for_masters)
        })
    };
    match command {
        ServicesCommand::Change { changes, .. } if changes.iter().any(has_level_4_tasks) => {
            FormatLevel(4)
        }
        ServicesCommand::ChangeIndexes { change, .. } if has_level_4_tasks(change) => {
            FormatLevel(4)
        }
        ServicesCommand::Change { changes, .. } if changes.iter().any(is_guarded) => FormatLevel(2),
        ServicesCommand::Change { changes, .. } if changes.iter().any(has_new_fields) => {
            FormatLevel(2)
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
        ServicesCommand::SyncAgents(..) | ServicesCommand::ChangeIndexes { .. } => FormatLevel(2),
        ServicesCommand::Prefetched(_) => FormatLevel(3),
        ServicesCommand::Transfer(_)
        | ServicesCommand::RemoveVolume(_)
        | ServicesCommand::Override(_) => FormatLevel(3),
        ServicesCommand::Attribute(_)
        | ServicesCommand::Verified(_)
        | ServicesCommand::AdoptGenerations(_) => FormatLevel(4),
        ServicesCommand::VolumeTrashed { .. } | ServicesCommand::SetDark(_) => FormatLevel(2),
    }
}

fn of_jobs(command: &JobsCommand) -> FormatLevel {
    let starts_in_gap = |spec: &JobSpec| match &spec.trigger {
        Trigger::Schedule(schedule) => matches!(schedule.step, Step::PeriodFromGap { .. }),
        Trigger::Parents(_) => false,
    };
    match command {
        JobsCommand::Rewind(_) => FormatLevel(3),
        JobsCommand::Write(write) => {
            let levels = write.demands.iter().map(Demand::required_level);
            levels.fold(FormatLevel(2), FormatLevel::max)
        }
        JobsCommand::Set { spec, .. } if starts_in_gap(spec) => FormatLevel(2),
        JobsCommand::Start {
            arguments: Some(stored),
            ..
        } if arguments::needs_level_2(stored) => FormatLevel(2),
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
        CharterCommand::RegionSet(..) => FormatLevel(2),
    }
}
