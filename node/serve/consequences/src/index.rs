//! Finds the workloads that share a network, a volume or another object, without reading the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::{ServiceId, nfs};
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::ServiceRow;
use shoal_ledger::{Sorted, Table};
use shoal_master::State;
use shoal_workload::Decoded;

use crate::definition::{Definition, Id};

/// An object through which workloads affect each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Link {
    /// A private network, with its site.
    Network(Arc<str>),
    Volume(Arc<str>),
    Export(Arc<str>),
    /// A host directory to which a service writes.
    Directory(Arc<str>),
    /// A service that the workload depends on.
    Dependency(ServiceId),
    /// A secret of the current version, or of one that a rollback could restore.
    Secret(String),
    /// A host name in lower case, or a published port as in `:80`.
    Address(String),
    /// The workload has host names.
    Ingress,
    /// The workload needs the lease of this site.
    Lease(Arc<str>),
    /// The workload needs the lease of the masters.
    MasterLease,
    /// The workload is a job or has a published port, and only some agents may serve it.
    Selective,
}

pub(crate) fn links(own: &Definition<'_>) -> BTreeSet<Link> {
    let mut all = BTreeSet::from_iter(
        own.networks()
            .iter()
            .map(|it| Link::Network(it.name.clone())),
    );
    all.extend(own.named_volumes().map(|it| Link::Volume(it.name.clone())));
    let exports = own.demands().into_iter().flat_map(nfs::mounts);
    all.extend(exports.map(|it| Link::Export(it.export.clone())));
    all.extend(own.dependencies().into_iter().map(Link::Dependency));
    all.extend(
        own.task_secrets()
            .into_iter()
            .chain(own.route_secrets())
            .map(Link::Secret),
    );
    let spec = match own {
        Definition::Service(_, spec) => spec,
        Definition::Job(_, spec, _) => {
            all.extend((!spec.task.constraints.is_empty()).then_some(Link::Selective));
            return all;
        }
    };
    let directories = spec.host_directories().into_iter();
    all.extend(directories.map(|it| Link::Directory(it.into())));
    let site = own.site().filter(|_| spec.supervision().is_exclusive);
    all.extend(site.cloned().map(Link::Lease));
    all.extend(spec.supervision().lease.map(|_| Link::MasterLease));
    for (_, port) in Decoded::of(spec).exposures() {
        all.extend(port.publish.map(|it| Link::Address(format!(":{it}"))));
        all.extend(
            port.hostnames
                .iter()
                .flat_map(|it| [Link::address(it), Link::Ingress]),
        );
        all.extend((!port.publish_on.is_empty()).then_some(Link::Selective));
    }
    all
}

impl Link {
    /// The link of an entry of `hostnames`, which may have a path.
    pub fn address(entry: &str) -> Link {
        Link::Address(
            entry
                .split('/')
                .next()
                .unwrap_or(entry)
                .to_ascii_lowercase(),
        )
    }
}

/// The workloads of each `Link`. It is a cache outside the ledger, and a clone is cheap.
///
/// # Invariants
/// - `by_link` has exactly the pairs in `by_id`;
/// - both describe `tables`.
#[derive(Clone, Debug, Default)]
pub struct Index {
    /// `None` sorts before all ids, and is never stored.
    by_link: Sorted<(Link, Option<Id>), ()>,
    /// The stored definition of each workload, from which its links were read.
    by_id: Sorted<Id, Entry>,
    tables: Option<(Table<ServiceId, ServiceRow>, Table<JobName, JobRow>)>,
    /// How many rows it has compared in all updates.
    pub(crate) work: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    written: shoal_api::Timestamp,
    links: Arc<BTreeSet<Link>>,
}

impl Index {
    /// Follows a newer or an older state. Only the first call reads all workloads.
    pub(crate) fn update(&mut self, state: &State) {
        let (services, jobs) = (state.services.definitions.table(), state.jobs.table());
        let (mut ids, mut names) = (BTreeSet::new(), BTreeSet::new());
        let earlier = self.tables.replace((services.clone(), jobs.clone()));
        match &earlier {
            Some((old_services, old_jobs)) => {
                ids.extend(services.written_since(old_services));
                names.extend(jobs.written_since(old_jobs));
            }
            None => {
                ids.extend(services.iter().map(|it| it.0));
                names.extend(jobs.iter().map(|it| it.0));
            }
        }
        for id in ids {
            let row = services.get(id);
            self.set(Id::Service(id.clone()), row.map(|it| it.version), || {
                let past = state
                    .services
                    .versions(id)
                    .map(|(_, it)| Definition::Service(id.clone(), &it.spec));
                let past =
                    past.flat_map(|it| it.task_secrets().into_iter().chain(it.route_secrets()));
                let own = row.map(|it| links(&Definition::Service(id.clone(), &it.spec)));
                own.into_iter()
                    .flatten()
                    .chain(past.map(Link::Secret))
                    .collect()
            });
        }
        for name in names {
            let row = jobs.get(name);
            self.set(Id::Job(name.clone()), row.map(|it| it.written), || {
                let own = row.map(|it| {
                    Definition::Job(name.clone(), &it.spec, state.jobs.demands_of(it.number))
                });
                own.iter().flat_map(links).collect()
            });
        }
    }

    /// Replaces the links of a workload, unless it has this version already. `None` removes it.
    pub(crate) fn set(
        &mut self,
        id: Id,
        written: Option<shoal_api::Timestamp>,
        read: impl FnOnce() -> BTreeSet<Link>,
    ) {
        self.work += 1;
        if self.by_id.get(&id).map(|it| it.written) == written {
            return;
        }
        for link in self.by_id.remove(&id).iter().flat_map(|it| it.links.iter()) {
            self.by_link.remove(&(link.clone(), Some(id.clone())));
        }
        if let Some(written) = written {
            let links = Arc::new(read());
            for link in links.iter() {
                self.by_link.insert((link.clone(), Some(id.clone())), ());
            }
            self.by_id.insert(id, Entry { written, links });
        }
    }

    pub(crate) fn get(&self, link: &Link) -> Vec<Id> {
        let all = self.by_link.range((link.clone(), None)..).map(|it| it.0);
        all.take_while(|it| it.0 == *link)
            .filter_map(|it| it.1.clone())
            .collect()
    }
}
