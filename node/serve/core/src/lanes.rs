//! Authorizes the use of lanes, and changes their records in the ledger.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::lane::{LaneGuard, LaneSpec};
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, Policy};
use shoal_auth::credentials::Realm;
use shoal_auth::workload::Workload;
use shoal_http::reply::{self, Reply};
use shoal_lanes::LaneRecord;
use shoal_master::Refused;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;

use crate::state::Api;
use crate::{authorization, limits, responses};

/// Checks that a lane is within the prefix of the caller's token.
///
/// # Errors
/// [`Denied`].
pub fn may_name(caller: &Caller, lane: &str) -> Result<(), Denied> {
    let action = format_args!("use the lane '{lane}'");
    caller.check_prefix(action, |prefix| prefix.covers_name(lane))
}

/// Checks that a caller may run tasks with the name, user, privileges and secrets of a lane.
///
/// # Errors
/// [`Denied`].
pub fn may_use(
    policy: &Policy,
    caller: &Caller,
    lane: &str,
    task: &Workload<'_>,
) -> Result<(), Denied> {
    may_name(caller, lane)?;
    let user = Object::Named(task.user);
    policy.authorize(caller, Action::Ruled(List::RunTasks), user)?;
    caller.may_run(task)
}

/// Checks that a caller may write or delete a lane with this definition.
///
/// # Errors
/// [`Denied`].
pub fn may_manage(api: &Api, caller: &Caller, lane: &str, spec: &LaneSpec) -> Result<(), Denied> {
    let task = Workload::of_template(&spec.task, &spec.demands);
    let lists: &[List] = match spec.role == shoal_api::Role::any() {
        true => &[],
        false => &[List::RegisterFrameworks],
    };
    may_use(&api.policy, caller, lane, &task)
        .and_then(|()| authorization::use_role(&api.policy, caller, lists, spec.role.as_str()))
}

impl Api {
    /// What this node demands of a caller that starts tasks without a token.
    pub fn lane_guard(&self) -> LaneGuard {
        let credentials = self.credentials.get();
        LaneGuard {
            password: credentials.is_some_and(|known| known.asks_for(Realm::ReadWrite)),
            acls: self.policy.acls.is_some(),
        }
    }
}

/// Deletes a lane. Its running tasks continue until they end.
///
/// # Errors
/// The response to the caller.
pub async fn delete(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    name: &str,
) -> Result<(), Box<Reply>> {
    may_name(caller, name).map_err(|denied| reply::forbidden(&denied))?;
    let deleted = records::update(master, |records, transaction| {
        let record = records.get::<LaneRecord>(name);
        if let Some(spec) = record.ok_or_else(|| unknown(name))?.spec() {
            may_manage(api, caller, name, &spec).map_err(|denied| reply::forbidden(&denied))?;
        }
        transaction.delete::<LaneRecord>(name);
        Ok(())
    });
    deleted.await.map_err(|why| refused(&why))?
}

/// The response for a lane that does not exist.
pub fn unknown(name: &str) -> Box<Reply> {
    let error = format!("lane '{name:.200}' does not exist");
    let hint = "`shoal lanes` lists the lanes, and `shoal apply` creates one";
    Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
}

fn refused(why: &Refused) -> Box<Reply> {
    let status = match matches!(why, Refused::NeedsLevel(_)) {
        true => StatusCode::CONFLICT,
        false => responses::status_of(why),
    };
    Box::new(responses::refused(status, why, ""))
}

/// Adds this master's guard to the lanes that were saved without it, such as before the master had credentials.
pub async fn keep_guarded(api: Arc<Api>, master: Mailbox) {
    let (own, mut applied) = (api.lane_guard(), api.board.watch_records());
    let is_weaker = |record: &LaneRecord| !record.guard().includes(own);
    while own != LaneGuard::default() {
        let records = applied.borrow_and_update().records.clone();
        if !records.list().any(|(_, record)| is_weaker(&record)) {
            match applied.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        let updated = records::update(&master, |records, transaction| {
            for (name, mut record) in records.list().filter(|(_, it)| is_weaker(it)) {
                record.set_guard(record.guard().union(own));
                record.version = records.revision() + 1;
                transaction.put(name, &record);
            }
            Ok::<(), ()>(())
        });
        if let Err(why) = updated.await {
            tracing::debug!(%why, "cannot update the guards of lanes yet");
        }
        tokio::time::sleep(limits::LANE_GUARD_RETRY).await;
    }
}
