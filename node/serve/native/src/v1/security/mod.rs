//! Dispatches the security routes, and holds what their handlers share.

mod audit;
mod backups;
mod channels;
mod cluster;
mod enrollments;
mod hostnames;
mod ingress;
mod join_tokens;
pub(super) mod secrets;
pub(super) mod sso;
mod teams;
mod tokens;
mod warnings;

use http::StatusCode;
use shoal_controllers::offsite::TargetRecord;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master_shell::records;
use shoal_pki::{ClusterKey, PkiError, TrustStore};
use shoal_serve_core::route::security::SecurityRoute;
use tokio::time::Instant;

use super::offsite;
use super::{Call, Outcome, refusal};
use crate::limits;

pub(super) async fn security(call: &Call<'_>, route: SecurityRoute) -> Outcome {
    await_first_records(call).await;
    match route {
        SecurityRoute::Cluster(route) => cluster::cluster(call, route).await,
        SecurityRoute::JoinTokens(route) => join_tokens::join_tokens(call, route).await,
        SecurityRoute::Enrollments(route) => enrollments::enrollments(call, route).await,
        SecurityRoute::Tokens(route) => tokens::tokens(call, route).await,
        SecurityRoute::Teams(route) => teams::teams(call, route).await,
        SecurityRoute::Secrets(route) => secrets::secrets(call, route).await,
        SecurityRoute::Ingress(route) => ingress::ingress(call, route).await,
        SecurityRoute::Sso(route) => Box::pin(sso::sso(call, route)).await,
        SecurityRoute::Channels(route) => Box::pin(channels::channels(call, route)).await,
        SecurityRoute::Audit => audit::audit(call).await,
        SecurityRoute::Backups => backups::backups(call).await,
        SecurityRoute::Offsite(route) => offsite::offsite(call, route).await,
    }
}

/// Waits for a new TLS master to commit its CA and to learn the masters, which happens just after the first
/// election. A command that directly follows `shoal cluster init` or `restore` therefore succeeds.
async fn await_first_records(call: &Call<'_>) {
    let Some(trust) = call.api.trust.get() else {
        return;
    };
    let deadline = Instant::now() + limits::FIRST_RECORDS;
    let applied = call.api.board.watch_records();
    let has_lost_nodes =
        || TargetRecord::of(&applied.borrow().records).is_some_and(|it| !it.lost_nodes.is_empty());
    let is_starting = || {
        call.api.board.masters().is_empty()
            || matches!(trust.seed(), Ok(Some(_)))
            || has_lost_nodes()
    };
    while is_starting() && Instant::now() < deadline {
        tokio::time::sleep(limits::FIRST_RECORDS_POLL).await;
    }
}

/// This master's trust store and the cluster key.
fn trust<'a>(call: &Call<'a>) -> Result<(&'a TrustStore, &'a ClusterKey), Box<Reply>> {
    let trust = call.api.trust.get();
    let both = trust.and_then(|trust| Some((trust, trust.cluster_key()?)));
    both.ok_or_else(|| {
        let hint = "create a cluster with `shoal cluster init`, or migrate this one: docs/how-to/migrate-to-tls.md";
        problem(StatusCode::CONFLICT, "this master does not use TLS", hint)
    })
}

/// Refuses an action by which a token from single sign-on could prolong its access.
fn refuse_sso_token(call: &Call<'_>, action: &str) -> Result<(), Box<Reply>> {
    if call.caller.grant.as_ref().is_some_and(|it| it.is_sso) {
        let error = format!("a token from single sign-on may not {action}");
        let hint = "use an admin token; root on a master can run `shoal cluster admin-token`";
        return Err(problem(StatusCode::FORBIDDEN, error, hint));
    }
    Ok(())
}

/// Changes the records; see [`records::update`].
pub(super) async fn update_records<T>(
    call: &Call<'_>,
    change: impl FnMut(&Records, &mut Transaction) -> Result<T, Box<Reply>>,
) -> Result<T, Box<Reply>> {
    let updated = records::update(call.master, change).await;
    updated.map_err(|refused| Box::new(refusal(&refused)))?
}

fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error.into(), "", hint))
}

fn pki_problem(error: PkiError) -> Box<Reply> {
    problem(StatusCode::INTERNAL_SERVER_ERROR, error.to_string(), "")
}
