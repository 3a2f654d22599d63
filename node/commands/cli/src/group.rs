//! A group of services, such as a Compose project: the services `/shop/NAME`, and the jobs `shop_NAME`.

use std::collections::BTreeSet;

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
pub(crate) use shoal_spec::operations::contains;
use shoal_spec::read::Kind;
use shoal_spec::site_rollouts::SiteRollout;
use shoal_v1::status::{Overview, PATH, Problem};

use crate::response::parse;
use crate::site_rollouts;

/// The members of a group that the caller can see.
pub(crate) struct Group {
    /// Its absolute path.
    pub path: String,
    /// Its services and jobs, including those of each site, and their problems.
    pub status: Overview,
    /// Its definitions with `sites`.
    pub rollouts: Vec<SiteRollout>,
}

impl Group {
    /// `None` if no service is below that name.
    pub fn find(client: &Client, name: &str) -> Result<Option<Group>, Failure> {
        let path = format!("/{}", name.trim_matches('/'));
        let mut status: Overview = parse(client.get(PATH)?)?;
        let mut rollouts = site_rollouts::list(client)?;
        status.nodes = None;
        status.services.retain(|it| contains(&path, &it.service));
        status.jobs.retain(|it| contains(&path, &it.job));
        let is_own = |it: &Problem| {
            it.kind == "leader" || it.object.as_ref().is_some_and(|name| contains(&path, name))
        };
        let own = status
            .problems
            .iter()
            .filter(|it| is_own(it) && !it.cause.is_empty());
        let causes = BTreeSet::from_iter(own.map(|it| it.cause.clone()));
        let is_wait =
            |it: &Problem| it.condition == "agent_removal_paused" && causes.contains(&it.cause);
        status
            .problems
            .retain(|it| is_own(it) || causes.contains(&it.id) || is_wait(it));
        rollouts.retain(|it| contains(&path, &it.wanted.name));
        let exists = !status.services.is_empty()
            || rollouts.iter().any(|it| it.wanted.kind == Kind::Service);
        Ok(exists.then_some(Group {
            path,
            status,
            rollouts,
        }))
    }

    /// The group with a name that a command could not resolve. If there is none, it returns that command's failure.
    pub fn instead(client: &Client, name: &str, failure: Failure) -> Result<Group, Failure> {
        let found = (failure.exit != Exit::NoMaster).then(|| Group::find(client, name).ok()?);
        found.flatten().ok_or(failure)
    }

    /// The ids of its services, then the names of its jobs.
    pub fn members(&self) -> impl Iterator<Item = &str> {
        let services = self.status.services.iter().map(|it| &*it.service);
        services.chain(self.status.jobs.iter().map(|it| &*it.job))
    }

    /// The members that no definition with `sites` has created.
    pub fn ordinary(&self) -> impl Iterator<Item = &str> {
        self.members().filter(|name| {
            let mut sites = self.rollouts.iter().flat_map(|it| &it.sites);
            sites.all(|site| site.member.as_deref() != Some(name))
        })
    }
}
