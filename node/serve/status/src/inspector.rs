//! The inputs of one request, and the analyses that its detectors share.

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::{RunId, ServiceId};
use shoal_auth::authorize::Sight;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::placement::{Filter, Needs};
use shoal_builtin::services::ServiceRow;
use shoal_certificates::inventory::Inventory;
use shoal_consequences::placement::Cluster;
use shoal_consequences::visibility::{Seen, sees};
use shoal_controllers::health::Assessor;
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_master::{Site, View};
use shoal_pki::certificate::to_seconds;
use shoal_v1::placement::Placement;
use shoal_v1::status::{JobSummary, Object, Problem, ServiceSummary};

use crate::limits::STATUS_ANALYSES;
use crate::observed::Observed;
use crate::wait::Wait;

/// Reads the health of what one caller can see.
#[derive(Debug)]
pub struct Inspector<'a> {
    /// The ledger.
    pub view: &'a View,
    /// What the caller may see.
    pub sight: &'a Sight,
    /// The same, for objects of this view.
    pub seen: Seen<'a>,
    /// The states of services.
    pub assessor: Assessor<'a>,
    /// The inputs outside the ledger.
    pub observed: Observed<'a>,
    /// Limits the analysis to the service and the job with one name.
    pub(crate) only: Option<Only>,
    pub(crate) examined_services: OnceCell<Vec<Examined<ServiceSummary>>>,
    pub(crate) examined_jobs: OnceCell<Vec<Examined<JobSummary>>>,
    snapshots: OnceCell<Vec<SnapshotRecord>>,
    inventory: OnceCell<Option<Inventory>>,
    cluster: OnceCell<Cluster<'a>>,
    wait: OnceCell<Option<Wait<'a>>>,
    analyses: Cell<usize>,
}

/// One name, as the id of a service and as the name of a job.
#[derive(Debug)]
pub(crate) struct Only {
    /// The service and those that it depends on, whose problems can be causes.
    pub related: BTreeSet<ServiceId>,
    pub job: Option<JobName>,
}

/// The analysis of one service or job.
#[derive(Clone, Debug)]
pub struct Examined<T> {
    /// Its line in the status.
    pub summary: T,
    /// Where its pending task can start, if it has one.
    pub placement: Option<Placement>,
    /// Its problems that the ledger alone shows. They have no cause yet.
    pub problems: Vec<Problem>,
}

impl<'a> Inspector<'a> {
    /// An inspector that has analysed nothing yet.
    pub fn new(view: &'a View, sight: &'a Sight, observed: Observed<'a>) -> Inspector<'a> {
        Inspector {
            view,
            sight,
            seen: Seen::new(&view.state, sight),
            assessor: Assessor::new(view),
            observed,
            only: None,
            examined_services: OnceCell::new(),
            examined_jobs: OnceCell::new(),
            snapshots: OnceCell::new(),
            inventory: OnceCell::new(),
            cluster: OnceCell::new(),
            wait: OnceCell::new(),
            analyses: Cell::new(0),
        }
    }

    /// A token with a prefix may not list masters or agents.
    pub fn sees_nodes(&self) -> bool {
        self.sight.prefix().is_none()
    }

    /// The visible services in scope.
    pub fn services(&self) -> impl Iterator<Item = (&'a ServiceId, &'a ServiceRow)> {
        self.view.state.services.services().filter(|(id, row)| {
            self.only.as_ref().is_none_or(|it| it.related.contains(*id))
                && self.sight.service(id, &row.spec)
        })
    }

    /// The visible jobs in scope.
    pub fn jobs(&self) -> impl Iterator<Item = (&'a JobName, &'a JobRow)> {
        self.view.state.jobs.jobs().filter(|(name, row)| {
            self.only
                .as_ref()
                .is_none_or(|it| it.job.as_ref() == Some(name))
                && sees(self.sight, name, row)
        })
    }

    pub(crate) fn sites(&self) -> &BTreeMap<Arc<str>, Site<'a>> {
        self.assessor.sites()
    }

    /// The site of a service, if it declares one.
    pub(crate) fn site_of(&self, row: &ServiceRow) -> Option<(&str, &Site<'a>)> {
        let name = &row.goal.spec.site()?.site;
        let (name, site) = self.sites().get_key_value(name)?;
        Some((name, site))
    }

    /// The wait for agents that disconnected together, if there is one.
    pub fn wait(&self) -> Option<&Wait<'a>> {
        self.wait
            .get_or_init(|| Wait::of(self.view, self.observed.now))
            .as_ref()
    }

    pub(crate) fn snapshots(&self) -> &[SnapshotRecord] {
        self.snapshots
            .get_or_init(|| SnapshotRecord::all(&self.view.state))
    }

    /// The certificates of the ingress, if it is enabled.
    pub(crate) fn inventory(&self) -> Option<&Inventory> {
        let (key, now) = (self.observed.key, to_seconds(self.observed.now));
        let read = || Inventory::of(&self.view.state, key, now);
        self.inventory.get_or_init(read).as_ref()
    }

    /// The time in seconds since 1970.
    pub(crate) fn seconds(&self) -> u64 {
        self.observed.now.as_seconds() as u64
    }

    /// The service or the named volume with this full name.
    pub(crate) fn volume(&self, name: &str) -> Object {
        match shoal_controllers::volumes::service(&self.view.state, name) {
            Some(_) => Object::service(name),
            None => Object::volume(name),
        }
    }

    /// The objects of the problems with a service's volumes.
    pub(crate) fn volumes_of(&self, service: &str) -> Vec<Object> {
        let state = &self.view.state;
        let all = shoal_controllers::volumes::subjects(state, service).into_iter();
        let names = all.filter_map(|it| crate::volumes::name_of(state, &it));
        names.map(|(name, _)| self.volume(&name)).collect()
    }

    /// The capacity of the agents.
    pub(crate) fn capacity(&self) -> &Cluster<'a> {
        self.cluster.get_or_init(|| {
            let cluster = Cluster::of(&self.view.state);
            match self.sees_nodes() {
                true => cluster.naming_agents(),
                false => cluster,
            }
        })
    }

    /// The agents' capacity for one more placement analysis. `None` once this request has made
    /// [`STATUS_ANALYSES`] of them.
    pub(crate) fn cluster(&self) -> Option<&Cluster<'a>> {
        let done = self.analyses.replace(self.analyses.get() + 1);
        (done < STATUS_ANALYSES).then(|| self.capacity())
    }

    pub(crate) fn placement_of_job(&self, row: &JobRow) -> Option<Placement> {
        let (state, cluster) = (&self.view.state, self.cluster()?);
        let needs = Needs::job(&row.spec, state.jobs.demands_of(row.number));
        Some(cluster.explain(&Filter::new(needs, &state.fleet(), [])))
    }

    /// Where a task of `shoal run` can start.
    pub fn placement_of_run(&self, run: RunId) -> Option<Placement> {
        let state = &self.view.state;
        let filter = state.runs.filter(run, state.runs.run(run)?, &state.fleet());
        Some(self.cluster()?.explain(&filter))
    }
}

/// The job that an argument of the command line names.
pub(crate) fn job_name(name: &str) -> Option<JobName> {
    let name = name.strip_prefix("job:").unwrap_or(name);
    JobName::new(name.trim_start_matches('/')).ok()
}

/// The main reason why no agent can start a task, or `None` if one can.
pub fn blocker(placement: &Placement) -> Option<&str> {
    let reasons = || placement.reasons.iter();
    let everywhere = reasons().find(|reason| [0, placement.agents].contains(&reason.agents));
    // A permanent reason that excludes only some agents is often intended, as a constraint is.
    let main = everywhere
        .or_else(|| reasons().find(|reason| !reason.permanent))
        .or_else(|| reasons().next());
    let message = main.map_or("the cluster has no agents", |reason| &reason.message);
    (placement.feasible == 0).then_some(message)
}
