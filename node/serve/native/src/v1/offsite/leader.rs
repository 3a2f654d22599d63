//! Runs the jobs of off-site backups while this master leads.

use std::io;
use std::sync::Arc;

use shoal_controllers::offsite::{Job, TargetRecord};
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::time::sleep;

use super::session::Session;
use super::{blocking, now, restore, upload};
use crate::limits::{OFFSITE_FINDINGS, OFFSITE_TICK};

/// Runs until `stop` is set.
pub async fn run(api: Arc<Api>, master: Mailbox, mut stop: Stop) {
    for result in ["ok", "failed"] {
        counter(&catalogue::OFFSITE_BACKUPS, &[result]).increment(0);
    }
    let mut records = api.board.watch_records();
    loop {
        let (target, incarnation) = {
            let applied = records.borrow_and_update();
            (TargetRecord::of(&applied.records), applied.incarnation)
        };
        let is_leading = api.board.leadership().is_some_and(|it| it.leading);
        if is_leading
            && let Some(job) = target.as_ref().and_then(|it| it.due(incarnation, now()))
            && let Ok(session) = Session::new(&api, &master).await
            && session.target.due(incarnation, now()) == Some(job)
            && let Err(error) = blocking(move || perform(&session, job)).await
        {
            tracing::warn!(job = job.name(), %error, "an off-site job was interrupted; retrying");
            records.mark_unchanged();
        }
        tokio::select! {
            Ok(()) = records.changed() => {}
            () = sleep(OFFSITE_TICK), if target.is_some() => {}
            () = stop.wanted() => return,
        }
    }
}

/// The errors of the target and of agents are recorded. Only those of the ledger are returned.
fn perform(session: &Session, job: Job) -> io::Result<()> {
    match job {
        Job::Evict => return restore::evict_lost_nodes(session),
        Job::Scheduled | Job::Retry => return upload::run(session, job),
        Job::Run => upload::run(session, job)?,
        Job::Verify => verify(session, Vec::new())?,
        Job::Repair => {
            let mut errors = Vec::new();
            for name in session.repositories()? {
                let error = session.create(&name).and_then(|it| it.repair()).err();
                errors.extend(error.map(|it| format!("cannot repair `{name}`: {it}")));
            }
            upload::run(session, job)?;
            verify(session, errors)?;
        }
    }
    session.record(|it, _, _| {
        // A request that arrived during the job needs another.
        if it.requested.get(job.name()) == session.target.requested.get(job.name()) {
            it.requested.remove(job.name());
        }
    })
}

fn verify(session: &Session, mut damage: Vec<String>) -> io::Result<()> {
    for name in session.repositories()? {
        let found = session.open(&name).and_then(|it| it.verify());
        damage.extend(found.unwrap_or_else(|it| vec![format!("cannot verify `{name}`: {it}")]));
    }
    damage.truncate(OFFSITE_FINDINGS);
    session.record(|it, _, _| (it.verified, it.damage) = (Some(now()), damage.clone()))
}
