//! Checks a new target, and records it.

use std::io;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::Feature;
use shoal_controllers::offsite::{ItemRecord, LEDGER, TargetRecord};
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, State};
use shoal_master_shell::backups::offsite::{set_target, target_of};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::{read, update};
use shoal_pki::ClusterKey;
use shoal_repository::{Repository, Target, TargetAccess};
use shoal_v1::offsite::NewOffsiteTarget;

use super::super::{Outcome, refusal};
use super::{blocking, conflict, describe};
use crate::limits::{OFFSITE_EVERY, OFFSITE_EVERY_LEAST, OFFSITE_KEEP};

/// The object with which a write is tried. Restic ignores it.
const TRIAL: &str = "write-test";

/// Sets the target. Backups start paused if the target is a new location that already has backups.
pub(super) async fn set(
    master: Mailbox,
    key: ClusterKey,
    new: NewOffsiteTarget,
    state: Arc<State>,
) -> Outcome {
    check(&new, &state)?;
    let (access, incarnation) = (access_of(&new), state.incarnation());
    let (probed, secret) = (access.clone(), key.text());
    let probing = blocking(move || {
        let ledger = Repository::create(&probed.open()?, LEDGER, &secret)?;
        Ok(ledger.backups().next().is_none())
    });
    let is_empty = probing.await.map_err(conflict)?;
    let updating = update(&master, |records, writes| {
        let mut record = TargetRecord::of(records).unwrap_or_else(|| TargetRecord {
            every_seconds: OFFSITE_EVERY.as_secs(),
            keep: OFFSITE_KEEP,
            repositories: vec![LEDGER.to_owned()],
            ..TargetRecord::default()
        });
        if is_empty {
            record.writer = incarnation.0;
            forget_backups(&mut record, records, writes);
        } else if record.location != new.location {
            record.writer = 0;
        }
        record.every_seconds = new.every_seconds.unwrap_or(record.every_seconds);
        record.keep = new.keep.unwrap_or(record.keep);
        if !new.keep_periods.is_unset() {
            let counts = new.keep_periods.counts().into_iter().zip(record.periods());
            record.keep_periods = counts.map(|(new, old)| new.unwrap_or(old)).collect();
        }
        set_target(&mut record, &access, &key);
        writes.put("", &record);
        Ok::<(), Box<Reply>>(())
    });
    updating.await.map_err(|it| refusal(&it))??;
    let mut status = describe(&*read(&master).await.map_err(|it| refusal(&it))?);
    let earlier = TargetRecord::of(&state.records).and_then(|it| target_of(&it, &key).ok());
    if !status.paused && earlier.as_ref() != Some(&access) {
        let tried = blocking(move || try_write(&access)).await;
        status.write_error = tried.err().map(|it| it.to_string());
    }
    Ok(reply::json(StatusCode::OK, &status))
}

fn check(new: &NewOffsiteTarget, state: &State) -> Result<(), Box<Reply>> {
    if new.keep == Some(0)
        || new
            .every_seconds
            .is_some_and(|it| it < OFFSITE_EVERY_LEAST.as_secs())
    {
        let why =
            format!("keep at least 1 backup, at an interval of at least {OFFSITE_EVERY_LEAST:?}");
        return Err(Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            why,
            "",
            "",
        )));
    }
    // A master of an earlier release would delete the backups that these periods keep.
    if (new.instance_role || !new.keep_periods.is_unset())
        && !state.level().supports(Feature::RestorePoints)
    {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::RestorePoints.level(),
        ))));
    }
    Ok(())
}

fn access_of(new: &NewOffsiteTarget) -> TargetAccess {
    TargetAccess {
        target: Target {
            location: new.location.clone(),
            region: new.region.clone(),
            access_key: new.access_key.clone(),
            secret_key: new.secret_key.clone(),
        },
        session_token: new.session_token.clone(),
        ca_certificates: new.ca_certificates.clone(),
        uses_instance_role: new.instance_role,
    }
}

/// Clears what the ledger knows about the backups in an earlier target.
fn forget_backups(record: &mut TargetRecord, records: &Records, writes: &mut Transaction) {
    (record.finished, record.verified, record.is_full) = (0, None, false);
    (record.damage, record.repositories) = (Vec::new(), vec![LEDGER.to_owned()]);
    for (name, mut item) in records.list::<ItemRecord>() {
        (item.taken, item.rehearsed, item.rehearsal_error) = (None, None, None);
        writes.put(name, &item);
    }
}

/// Retention needs to delete, so that is tried too.
fn try_write(access: &TargetAccess) -> io::Result<()> {
    let store = access.open()?;
    store.put(TRIAL, TRIAL.as_bytes())?;
    store.delete(TRIAL)
}
