//! The one request that applies a Compose project, and the report of the stages before its definitions.

use serde::de::DeserializeOwned;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_spec::apply::Apply;
use shoal_spec::read::MultiSite;
use shoal_v1::consequences::{DryRun, dry_run_path};
use shoal_v1::project_operations::{
    Action, ApplyProject, Kind, ProjectStage, StartedOperation, Verb,
};

use super::local_edits::Edited;
use super::operation::{self, Follower};
use super::project::Preparation;
use super::project_actions::report_removal;
use super::project_plan::Planned;
use super::{ApplyFlags, native};
use crate::definitions::Definition;
use crate::group::Group;
use crate::output::OutputForm;

/// The request for a project.
pub(super) struct ProjectApply<'a> {
    client: &'a Client,
    project: &'a str,
    /// The names of its definitions.
    names: Vec<&'a str>,
    request: ApplyProject,
}

impl<'a> ProjectApply<'a> {
    pub fn new(
        client: &'a Client,
        flags: &ApplyFlags,
        project: &'a str,
        (batch, sites): (&[&'a Definition], &'a [MultiSite]),
        preparation: &Preparation<'_>,
        planned: &Planned,
    ) -> Self {
        let request = ApplyProject {
            apply: Apply {
                origin: planned.origin.clone(),
                ..native::request_with(flags, batch)
            },
            sites: sites.to_vec(),
            remove: planned.removed.clone(),
            secrets: preparation
                .secrets
                .iter()
                .map(|(name, value)| (name.to_string(), (*value).clone()))
                .collect(),
            timeout_seconds: Some(flags.change.timeout.as_secs_f64()),
            ..ApplyProject::default()
        };
        let names = batch
            .iter()
            .map(|it| it.name.as_str())
            .chain(sites.iter().map(|it| it.name.as_str()));
        ProjectApply {
            client,
            project,
            names: names.collect(),
            request,
        }
    }

    /// Fails if the master would refuse the request. Returns false if the cluster needs an upgrade for it.
    pub fn check(&self) -> Result<bool, Failure> {
        let path = dry_run_path(&operation::path(self.project, Verb::Apply));
        Ok(self.post::<DryRun>(&path)?.is_some())
    }

    /// Sends the request. `None` if the cluster needs an upgrade for it.
    pub fn start(&mut self, files: &[Edited<'_>]) -> Result<Option<StartedOperation>, Failure> {
        self.request.files = files.iter().map(|it| it.files.clone()).collect();
        self.post(&operation::path(self.project, Verb::Apply))
    }

    /// The project with its orphans, if the request removes any. Call it before [`ProjectApply::start`].
    pub fn group(&self) -> Result<Option<Group>, Failure> {
        match self.request.remove.is_empty() {
            true => Ok(None),
            false => Group::find(self.client, self.project),
        }
    }

    fn post<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        operation::send(self.client, path, &self.request)
            .map_err(|it| native::cannot_apply(&self.names, it))
    }
}

/// Reports the edited files and the removed orphans, and returns the stage of the definitions once it has started.
pub(super) fn follow(
    client: &Client,
    form: OutputForm,
    follower: &mut Follower<'_>,
    (files, group): (&[Edited<'_>], Option<&Group>),
) -> Result<ProjectStage, Failure> {
    let last = follower.operation.stages.len().saturating_sub(1);
    for position in 0..last {
        for change in follower.stage(position)?.changes {
            if change.kind == Kind::Volume {
                follower.stage(position + 1)?;
                files
                    .iter()
                    .filter(|it| it.files.volume == change.name)
                    .for_each(Edited::report);
            } else if let Some(group) = group.filter(|_| change.action == Action::Remove) {
                report_removal(
                    client,
                    form,
                    (follower, follower.flags(true)),
                    group,
                    &change,
                )?;
            }
        }
    }
    follower.stage(last)
}
