//! Keeps the requests of a token with a prefix within that prefix.

use std::collections::BTreeSet;

use http::Method;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, Scale};
use shoal_http::reply::Reply;
use shoal_serve_core::authorization;
use shoal_serve_core::route::marathon::{Marathon, Pods};

use super::{Call, allowed};

impl Call<'_> {
    /// Checks that the caller may change the service or the group at a path.
    pub(super) fn check_scope(&self, path: &str) -> Result<(), Box<Reply>> {
        allowed(self.caller.may_change(path))
    }

    /// Checks the path of a request before any lookup, so that the answer does not reveal what exists there.
    pub(super) fn check_path(&self, which: &Marathon, method: &Method) -> Result<(), Box<Reply>> {
        match which {
            Marathon::GroupVersions(path) | Marathon::GroupVersion(path, _) => {
                let action = "use the versions of a group outside it";
                allowed(self.caller.check_prefix(action, |it| it.covers(path)))
            }
            Marathon::Group(path) if method == Method::DELETE => self.check_scope(path),
            Marathon::App(path)
            | Marathon::Restart(path)
            | Marathon::AppTasks(path)
            | Marathon::AppTask(path, _)
            | Marathon::QueueDelay(path)
            | Marathon::Pods(
                Pods::One(path)
                | Pods::Instances(path)
                | Pods::Instance(path, _)
                | Pods::Restart(path)
                | Pods::Scale(path),
            ) => match method == Method::GET {
                true => Ok(()),
                false => self.check_scope(path),
            },
            // The handlers of these routes filter their responses, or check the ids in the body.
            Marathon::Group(_)
            | Marathon::GroupApps(_)
            | Marathon::Apps
            | Marathon::AppsBelow(_)
            | Marathon::Versions(_)
            | Marathon::Version(..)
            | Marathon::Pods(
                Pods::All
                | Pods::Statuses
                | Pods::Status(_)
                | Pods::Versions(_)
                | Pods::Version(..),
            )
            | Marathon::Tasks
            | Marathon::TasksDelete
            | Marathon::Deployments
            | Marathon::Deployment(_)
            | Marathon::Queue
            | Marathon::Events
            | Marathon::Ping
            | Marathon::Info
            | Marathon::Leader
            | Marathon::Plugins => Ok(()),
        }
    }

    /// Checks the definition of a new service.
    pub(super) async fn may_define(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Box<Reply>> {
        self.may(id, spec)?;
        if self.caller.prefix().is_none() {
            return Ok(());
        }
        let view = self.view().await?;
        allowed(authorization::define(self.caller, &view.state, spec, None))
    }

    /// Checks that the caller may cancel the deployments that a forced command cancels. They can span other services.
    pub(super) async fn may_cancel(&self, command: &ServicesCommand) -> Result<(), Box<Reply>> {
        use ServicesCommand::{Change, ChangeIndexes, Kill};
        let (changes, instances) = if let Change {
            changes,
            others: Others::Cancel,
            ..
        } = command
        {
            (&changes[..], &[][..])
        } else if let ChangeIndexes {
            change,
            others: Others::Cancel,
            ..
        } = command
        {
            (std::slice::from_ref(change), &[][..])
        } else if let Kill {
            instances,
            scale: Scale::Down,
        } = command
        {
            (&[][..], &instances[..])
        } else {
            return Ok(());
        };
        if self.caller.prefix().is_none() {
            return Ok(());
        }
        let view = self.view().await?;
        let (policy, services) = (&self.api.policy, &view.state.services);
        let scaled = instances
            .iter()
            .filter_map(|id| Some(services.service_of(*id)?.0));
        let changed: BTreeSet<_> = changes
            .iter()
            .map(|one| &one.service)
            .chain(scaled)
            .collect();
        for (id, row) in services.deployments().filter(|(_, row)| row.runs()) {
            if row.before.iter().any(|(one, _)| changed.contains(one)) {
                allowed(authorization::deployment(policy, self.caller, services, id))?;
            }
        }
        Ok(())
    }
}
