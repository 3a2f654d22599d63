//! The secrets and the initial data of a Compose project, which `apply`, `plan` and `diff` compare with the cluster.

use std::time::Duration;

use shoal_client::client::Client;
use shoal_client::secrets::{Revealed, SecretName, SecretValue};
use shoal_host::failure::{Exit, Failure};
use shoal_v1::warning::Code;

use super::ChangeFlags;
use super::local_data::{self, Upload};
use super::project_plan::Planned;
use crate::definitions::Definition;
use crate::definitions::compose::Project;
use crate::group::Group;
use crate::output::{note, report};

/// What must be in the cluster before the services of a project start.
#[derive(Default)]
pub(super) struct Preparation<'a> {
    /// The secrets that are new or have changed.
    pub secrets: Vec<(SecretName, &'a SecretValue)>,
    uploads: Vec<Upload<'a>>,
}

impl<'a> Preparation<'a> {
    /// Compares a project with the cluster, and prints the differences that its definitions do not show.
    pub fn review(
        client: &Client,
        project: Option<&'a Project>,
        definitions: &[Definition],
        planned: &Planned,
    ) -> Result<Self, Failure> {
        let Some(project) = project else {
            return Ok(Preparation::default());
        };
        let uploads = local_data::pending(client, project, definitions)?;
        if let Some(group) = Group::find(client, &project.name)? {
            let deployed = group
                .ordinary()
                .chain(group.rollouts.iter().map(|it| &*it.wanted.name));
            let is_known = |id: &str| {
                project.disabled.iter().any(|it| *it == id[1..])
                    || definitions.iter().any(|it| it.name == id)
                    || uploads.iter().any(|it| it.placeholder() == id)
            };
            for id in deployed.filter(|it| it.starts_with('/') && !is_known(it)) {
                report([planned.describe_omitted(id)]);
            }
        }
        let mut secrets = Vec::new();
        for (name, value) in &project.secrets {
            let parsed = name.parse::<SecretName>();
            let name =
                parsed.map_err(|why| Failure::new(Exit::Usage, format!("{name}: {why}"), ""))?;
            let state = match client
                .get(&name.route())
                .map(serde_json::from_value::<Revealed>)
            {
                Ok(Ok(stored)) if stored.value.expose() == value.expose() => continue,
                Ok(_) => "has changed, so its services restart".to_owned(),
                Err(failure) if failure.exit == Exit::NotFound => "is new".to_owned(),
                Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
                // A viewer may plan, but cannot read secrets.
                Err(failure) => format!("cannot be compared: {}", failure.error),
            };
            note(Code::SecretStored, format!("the secret {name} {state}"));
            secrets.push((name, value));
        }
        Ok(Preparation { secrets, uploads })
    }

    /// Waits until the services that use its changed secrets have restarted.
    pub fn await_restarts(&self, client: &Client, timeout: Duration) -> Result<(), Failure> {
        let names = Vec::from_iter(self.secrets.iter().map(|it| it.0.as_str()));
        match names.is_empty() {
            true => Ok(()),
            false => super::wait::secret_restarts(client, &names, timeout),
        }
    }

    /// Whether a directory must be copied into a new volume.
    pub fn has_uploads(&self) -> bool {
        !self.uploads.is_empty()
    }

    /// Copies those directories. No service uses their volumes yet.
    pub fn upload(
        &self,
        client: &Client,
        definitions: &[Definition],
        flags: ChangeFlags,
    ) -> Result<(), Failure> {
        self.uploads
            .iter()
            .try_for_each(|it| it.run(client, definitions, flags))
    }
}
