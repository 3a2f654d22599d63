//! The commands about transfers, and their protobuf encoding.

use shoal_api::site_volumes::Loss;
use shoal_api::{AgentId, Feature};
use shoal_ledger::Proto;

use super::Subject;
use crate::ServicesCommand;
use crate::limits::TRANSFER_ERROR_CHARS;
use crate::services::row::AgentRef;

/// A request to move or restore volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The transfer includes all volumes that share a user with this one.
    pub subject: Subject,
    /// The target agent.
    pub to: AgentId,
    /// Accept a target that the users' constraints exclude.
    pub ignore_constraints: bool,
    /// Absent for a move.
    pub restore: Option<Restore>,
}

impl Start {
    /// A move that respects the constraints.
    pub fn of_move(subject: Subject, to: AgentId) -> Start {
        Start {
            subject,
            to,
            ignore_constraints: false,
            restore: None,
        }
    }

    /// Whether it is a restore on the volumes' own agent.
    pub fn is_in_place(&self) -> bool {
        (self.restore.as_ref()).is_some_and(|it| it.kind == RestoreKind::InPlace)
    }
}

/// The source of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The id of the snapshot.
    pub snapshot: String,
    /// The agent that stores it.
    pub holder: AgentId,
    /// The operator has confirmed that the machine with the volumes is off.
    pub is_machine_off: bool,
    /// Why the data is restored.
    pub kind: RestoreKind,
    /// The id of the off-site backup, if the snapshot is a temporary copy of one. From level 5.
    pub backup: Option<String>,
    /// The writes that it loses, if it is a failover. From level 5.
    pub loss: Option<Loss>,
}

impl Restore {
    /// The restore of volumes whose machine is off.
    pub fn of_lost(snapshot: String, holder: AgentId) -> Restore {
        Restore {
            snapshot,
            holder,
            is_machine_off: true,
            kind: RestoreKind::Lost,
            backup: None,
            loss: None,
        }
    }
}

/// Why data is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RestoreKind {
    /// The volumes' agent is lost.
    Lost = 0,
    /// The snapshot replaces the data on the volumes' own agent. From level 5.
    InPlace = 1,
}

/// A named volume whose directory an agent has filled.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct NewVolume {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, required, tag = "2")]
    pub(super) agent: AgentRef,
    #[prost(uint64, tag = "3")]
    pub(super) created: u64,
    #[prost(string, repeated, tag = "4")]
    pub(super) users: Vec<String>,
}

/// A command about a transfer. The functions of this module create one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransferCommand {
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) attempt: u64,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    pub(super) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(super) enum Kind {
    #[prost(message, tag = "3")]
    Start(StartBody),
    #[prost(message, tag = "4")]
    Cancel(()),
    #[prost(message, tag = "5")]
    BeginPass(()),
    #[prost(message, tag = "6")]
    PassSucceeded(()),
    #[prost(string, tag = "7")]
    PassFailed(String),
    #[prost(message, tag = "8")]
    Progress(ProgressBody),
    #[prost(string, tag = "9")]
    HasSnapshots(String),
    #[prost(string, tag = "10")]
    HasNoSnapshots(String),
    #[prost(message, tag = "11")]
    AddVolume(NewVolume),
    #[prost(message, tag = "12")]
    Acknowledge(Acknowledgement),
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Acknowledgement {
    #[prost(string, repeated, tag = "1")]
    pub(super) subjects: Vec<String>,
    #[prost(uint64, tag = "2")]
    pub(super) until: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct StartBody {
    #[prost(string, tag = "1")]
    subject: String,
    #[prost(message, required, tag = "2")]
    to: AgentRef,
    #[prost(bool, tag = "3")]
    ignore_constraints: bool,
    #[prost(message, optional, tag = "4")]
    holder: Option<AgentRef>,
    #[prost(string, tag = "5")]
    snapshot: String,
    #[prost(bool, tag = "6")]
    is_machine_off: bool,
    #[prost(enumeration = "RestoreKind", tag = "7")]
    kind: i32,
    #[prost(string, optional, tag = "8")]
    backup: Option<String>,
    #[prost(message, optional, tag = "9")]
    loss: Option<Loss>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct ProgressBody {
    #[prost(uint64, tag = "1")]
    pub(super) copied_bytes: u64,
    #[prost(uint64, tag = "2")]
    pub(super) total_bytes: u64,
}

impl TransferCommand {
    /// The request, if this command starts a transfer.
    pub fn as_start(&self) -> Option<Start> {
        let Some(Kind::Start(body)) = &self.kind else {
            return None;
        };
        Some(Start {
            subject: Subject::parse(&body.subject),
            to: body.to.into(),
            ignore_constraints: body.ignore_constraints,
            restore: body.holder.map(|holder| Restore {
                snapshot: body.snapshot.clone(),
                holder: holder.into(),
                is_machine_off: body.is_machine_off,
                kind: body.kind(),
                backup: body.backup.clone(),
                loss: body.loss.clone(),
            }),
        })
    }

    /// The feature that masters need in order to apply it.
    pub fn feature(&self) -> Feature {
        match &self.kind {
            Some(Kind::Start(body)) if body.loss.is_some() => Feature::MasterLeases,
            Some(Kind::Start(body)) if body.kind != 0 || body.backup.is_some() => {
                Feature::RestorePoints
            }
            Some(Kind::AddVolume(_)) => Feature::RestorePoints,
            Some(Kind::Acknowledge(_)) => Feature::LostWrites,
            Some(
                Kind::Start(_)
                | Kind::Cancel(())
                | Kind::BeginPass(())
                | Kind::PassSucceeded(())
                | Kind::PassFailed(_)
                | Kind::Progress(_)
                | Kind::HasSnapshots(_)
                | Kind::HasNoSnapshots(_),
            )
            | None => Feature::VolumeCopies,
        }
    }

    /// The transfer, if this command reports that one of its passes succeeded.
    pub fn as_success(&self) -> Option<u64> {
        (self.kind == Some(Kind::PassSucceeded(()))).then_some(self.id)
    }
}

fn command(id: u64, attempt: u64, kind: Kind) -> ServicesCommand {
    let kind = Some(kind);
    ServicesCommand::Transfer(Proto(TransferCommand { id, attempt, kind }))
}

/// Starts a transfer. It changes nothing if the same one is running, and cannot be part of a batch.
pub fn start(start: Start) -> ServicesCommand {
    let body = StartBody {
        subject: start.subject.key(),
        to: start.to.into(),
        ignore_constraints: start.ignore_constraints,
        holder: start.restore.as_ref().map(|it| it.holder.into()),
        is_machine_off: start.restore.as_ref().is_some_and(|it| it.is_machine_off),
        kind: start.restore.as_ref().map_or(0, |it| it.kind.into()),
        backup: start.restore.as_ref().and_then(|it| it.backup.clone()),
        loss: start.restore.as_ref().and_then(|it| it.loss.clone()),
        snapshot: start.restore.map(|it| it.snapshot).unwrap_or_default(),
    };
    command(0, 0, Kind::Start(body))
}

/// Records a named volume that no task has created. `created` names its directory on the agent.
pub fn add_volume(
    name: String,
    agent: AgentId,
    created: u64,
    users: Vec<String>,
) -> ServicesCommand {
    let agent = agent.into();
    command(
        0,
        0,
        Kind::AddVolume(NewVolume {
            name,
            agent,
            created,
            users,
        }),
    )
}

/// Forgets the lost writes of these subjects up to a time, in seconds since 1970.
pub fn acknowledge(subjects: &[Subject], until: u64) -> ServicesCommand {
    let subjects = subjects.iter().map(Subject::key).collect();
    command(0, 0, Kind::Acknowledge(Acknowledgement { subjects, until }))
}

/// Cancels a transfer. Stopped instances restart on the source.
pub fn cancel(id: u64) -> ServicesCommand {
    command(id, 0, Kind::Cancel(()))
}

/// Claims the attempt after `attempt` for a pass. Of several such commands, one succeeds.
pub fn begin_pass(id: u64, attempt: u64) -> ServicesCommand {
    command(id, attempt, Kind::BeginPass(()))
}

/// Begins the cutover, or after a final pass switches to the target.
pub fn pass_succeeded(id: u64, attempt: u64) -> ServicesCommand {
    command(id, attempt, Kind::PassSucceeded(()))
}

/// Records a failure, and abandons the cutover if there is one.
pub fn pass_failed(id: u64, attempt: u64, error: &str) -> ServicesCommand {
    let error = error.chars().take(TRANSFER_ERROR_CHARS).collect();
    command(id, attempt, Kind::PassFailed(error))
}

/// Records how far a pass has come.
pub fn progress(id: u64, attempt: u64, copied_bytes: u64, total_bytes: u64) -> ServicesCommand {
    let body = ProgressBody {
        copied_bytes,
        total_bytes,
    };
    command(id, attempt, Kind::Progress(body))
}

/// Records whether a subject has snapshots. For a lost home, false gives the data up, and its instance starts empty.
pub fn set_snapshotted(subject: &Subject, has_snapshots: bool) -> ServicesCommand {
    match has_snapshots {
        true => command(0, 0, Kind::HasSnapshots(subject.key())),
        false => command(0, 0, Kind::HasNoSnapshots(subject.key())),
    }
}
