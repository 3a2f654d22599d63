//! What a project operation shares with the routes for definitions, secrets and volumes.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::HeaderMap;
use shoal_api::ServiceId;
use shoal_api::job::JobName;
use shoal_client::secrets::SecretValue;
use shoal_controllers::projects::record::{Change, Stage};
use shoal_http::reply::Reply;
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{State, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_spec::apply::{Apply, Outcome};
use shoal_spec::operations::{Action, Kind};
use shoal_v1::named_volumes::NamedVolume;

use super::draft::{Deployment, Planner};
use super::refusal::Refusal;
use crate::v1::Call;
use crate::v1::security::secrets;
use crate::v1::trash::named;
use crate::v1::volume_data::sync;

/// Definitions that the caller may write, as a stage of an operation.
#[derive(Debug)]
pub struct Definitions {
    /// It writes the services, the jobs and the lanes.
    pub stage: Stage,
    /// What they change, for [`Planner::review`].
    pub change: shoal_consequences::Change,
    /// The ledger with these services and jobs.
    pub after: View,
}

impl Planner {
    /// Checks a request as `POST apply` does. The `removed` services count as gone.
    ///
    /// # Errors
    /// What that route would be refused with.
    pub fn definitions(
        &self,
        request: &Apply,
        removed: &[ServiceId],
    ) -> Result<Definitions, Refusal> {
        let (state, draft) = (&self.view.state, self.draft(request, Vec::new(), removed)?);
        let (mut stage, mut leaders) = (Stage::default(), Vec::new());
        for (subject, step) in &draft.steps {
            match step {
                Step::Records(Proto(lanes)) => stage.write(&state.records, lanes),
                Step::Services(_) | Step::Jobs(_) => stage.push(step),
            }
            leaders.extend(matches!(step, Step::Services(_)).then_some(&subject.1));
        }
        let outcomes = &draft.outcomes;
        for (kind, all) in [
            (Kind::Service, &outcomes.services),
            (Kind::Job, &outcomes.jobs),
            (Kind::Lane, &outcomes.lanes),
        ] {
            for (name, outcome) in all {
                let mut change = Change::new(kind, name, Action::Write);
                change.is_unchanged = *outcome == Outcome::Unchanged;
                match draft.deployments.get(name) {
                    Some(Deployment::New(position)) => {
                        change.follows = Some(leaders[*position].clone())
                    }
                    Some(Deployment::Earlier(earlier)) => change.set_earlier(Some(*earlier)),
                    None => {}
                }
                let job = JobName::new(name)
                    .ok()
                    .and_then(|it| state.jobs.job(&it))
                    .filter(|_| kind == Kind::Job);
                change.known = job.map_or(0, |it| it.written.as_nanos().cast_unsigned());
                stage.changes.push(change);
            }
        }
        let staged = self
            .stage(Vec::from_iter(draft.steps.into_iter().map(|it| it.1)))
            .map_err(|it| it.1)?;
        let mut after = State::clone(state);
        (after.services, after.jobs) = (staged.services, staged.jobs);
        let after = View {
            state: Arc::new(after),
            ..self.view.clone()
        };
        Ok(Definitions {
            stage,
            change: draft.change,
            after,
        })
    }

    /// Adds new values of secrets to a stage.
    ///
    /// # Errors
    /// What setting one of them would be refused with.
    pub fn add_secrets(
        &self,
        master: &Mailbox,
        secrets: &BTreeMap<String, SecretValue>,
        stage: &mut Stage,
    ) -> Result<(), Box<Reply>> {
        let (state, mut records) = (&self.view.state, self.view.state.records.clone());
        for (name, value) in secrets {
            let mut own = Transaction::new(&records);
            let (stored, replaced) = self.as_call(master, |call| {
                secrets::write_secret(call, state, &records, (name, value), &mut own)
            })?;
            stage.write(&state.records, &own);
            stage
                .secrets
                .insert(stored.name.to_string(), replaced.unwrap_or(0));
            // The limits of the store count the earlier values of this request too.
            assert!(
                records.apply(own),
                "the transaction is based on these records"
            );
        }
        Ok(())
    }

    /// The named volumes that the caller can see.
    pub fn named_volumes(&self, master: &Mailbox) -> Vec<NamedVolume> {
        self.as_call(master, |call| {
            named::named_volumes(call, &self.view).named_volumes
        })
    }

    /// Checks that the caller may move a named volume to the trash.
    ///
    /// # Errors
    /// 403 or 404.
    pub fn may_remove_volume(&self, master: &Mailbox, name: &str) -> Result<(), Box<Reply>> {
        self.as_call(master, |call| {
            named::own_named(call, &self.view, name).map(drop)
        })
    }

    /// Checks that the caller may write this generation of a volume's files now.
    ///
    /// # Errors
    /// 403 or 409.
    pub fn may_write_files(
        &self,
        master: &Mailbox,
        name: &str,
        generation: u64,
    ) -> Result<(), Box<Reply>> {
        self.as_call(master, |call| {
            sync::may_write_files(call, &self.view.state, name, Some(generation)).map(drop)
        })
    }

    fn as_call<T>(&self, master: &Mailbox, work: impl FnOnce(&Call<'_>) -> T) -> T {
        work(&Call {
            api: &self.api,
            caller: &self.caller,
            master,
            query: None,
            review: Default::default(),
            headers: &HeaderMap::new(),
            body: &[],
        })
    }
}
