//! Gives up the sized volumes that were lost with their agent, so that their instances start empty.

use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_consequences::Change;
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_master::{Request, State, View};
use shoal_serve_core::review::made;
use shoal_v1::named_volumes::NamedVolume;

use super::select;
use super::select::subjects;
use crate::v1::{Call, Outcome, done};

/// The lost sized volumes of a service. If only some have a snapshot, those keep waiting for their restore.
pub(in crate::v1) fn of_service(state: &State, name: &str) -> Vec<Subject> {
    let (own, lost) = (
        subjects(state, name),
        state.services.volumes.transfers.lost(),
    );
    let snapshots = SnapshotRecord::all(state);
    let (restorable, others): (Vec<_>, Vec<_>) = lost
        .filter(|it| it.home().is_some() && own.contains(it))
        .partition(|own| {
            snapshots
                .iter()
                .any(|it| it.covers(own) && !it.is_lost(state))
        });
    if others.is_empty() {
        restorable
    } else {
        others
    }
}

/// Gives up the `lost` volumes. Their snapshots and backups are kept.
pub(in crate::v1) async fn give_up(
    call: &Call<'_>,
    view: &View,
    name: String,
    lost: &[Subject],
) -> Outcome {
    select::select_volumes(call, &view.state, &name, None)?;
    let findings = call.check(view, Change::default()).await?;
    for subject in lost {
        let command = set_snapshotted(subject, false);
        done(&call.master.ask(Request::ChangeServices(command)).await)?;
    }
    let agent = lost
        .iter()
        .find_map(|it| view.state.services.volumes.agent_of(it));
    let agent = agent.map(|it| it.to_string()).unwrap_or_default();
    let removed = NamedVolume {
        name,
        agent_id: agent.clone(),
        agent,
        agent_status: "gone".to_owned(),
        used_by: Vec::new(),
    };
    Ok(made(removed, findings))
}
