//! Saves the jobs of `POST /shoal/v1/apply` through the commit path of Chronos' routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::job::Trigger;
use shoal_auth::authorize::Caller;
use shoal_builtin::jobs::WriteMode;
use shoal_chronos::{Dialect, Job};
use shoal_host::clock;
use shoal_http::reply::Reply;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::audit;
use shoal_serve_core::state::Api;
use shoal_spec::apply::Outcome;
use shoal_spec::export::is_same_job;
use shoal_spec::translate::Translated;

use super::Call;

/// Saves the jobs that differ from their stored definitions, each after the jobs that it depends on.
pub(crate) async fn apply(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    jobs: &[Translated],
) -> Result<BTreeMap<String, Outcome>, Box<Reply>> {
    let call = Call {
        api,
        caller,
        master,
        // Its refusals are plain text.
        dialect: Dialect::Two,
        query: None,
        body: &[],
    };
    let (now, mut pending) = (clock::calendar(), BTreeMap::new());
    for translated in jobs {
        let job = shoal_chronos::read(&translated.definition, Dialect::Three, now);
        let job = job.map_err(|why| call.bad(&why))?;
        audit::name_object(job.name.as_str());
        pending.insert(job.name.clone(), job);
    }
    let mut outcomes = BTreeMap::new();
    while !pending.is_empty() {
        let is_ready = |job: &&Job| match &job.spec.trigger {
            Trigger::Parents(parents) => !parents.iter().any(|it| pending.contains_key(it)),
            Trigger::Schedule(_) => true,
        };
        let next = pending.values().find(is_ready).map(|job| job.name.clone());
        let job = next.and_then(|name| pending.remove(&name));
        let job = job.ok_or_else(|| call.bad("`depends_on` of the jobs forms a cycle"))?;
        let view = call.view().await?;
        call.may_write(&view, &job)?;
        let outcome = match view.state.jobs.job(&job.name) {
            None => Outcome::Created,
            Some(old) if is_same_job(&old.spec, &job.spec) => Outcome::Unchanged,
            Some(_) => Outcome::Updated,
        };
        outcomes.insert(job.name.to_string(), outcome);
        if outcome != Outcome::Unchanged {
            call.commit(&view, job, WriteMode::Apply, now).await?;
        }
    }
    Ok(outcomes)
}
