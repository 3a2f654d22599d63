//! `/shoal/v1/status` and `/shoal/v1/plan`: what is wrong, and what would not fit.

mod capacity;
mod checks;
mod cluster;
mod deadlines;
mod definitions;
mod directories;
mod floating;
mod forwarding;
mod images;
mod ingress;
mod jobs;
mod list;
pub mod metrics;
mod networks;
mod nfs;
mod nodes;
mod offsite;
mod paths;
mod plan;
mod projects;
mod routes;
mod services;
mod sites;
mod standing;
mod summary;
mod upgrade;
mod urls;
mod volumes;
pub mod watch;

use std::cell::Cell;
use std::sync::{Arc, OnceLock};

use http::StatusCode;
use shoal_api::RunId;
use shoal_auth::authorize::Sight;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::placement::{Filter, Needs};
use shoal_controllers::health::Assessor;
use shoal_host::telemetry::metrics::catalogue::conditions::Condition;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_serve_core::route::StatusRoute;
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::Seen;
use shoal_v1::placement::Placement;
use shoal_v1::status::{Detail, Overview, Problem, Severity};

use super::{Call, Outcome, listing};
use crate::limits::STATUS_ANALYSES;
use shoal_consequences::placement::Cluster;

impl Call<'_> {
    pub(super) async fn status(&self, route: StatusRoute) -> Outcome {
        match route {
            StatusRoute::Cluster => self.overview().await,
            StatusRoute::Summary => self.summary().await,
            StatusRoute::One(name) => self.detail(&name).await,
            StatusRoute::Services => self.list_services().await,
            StatusRoute::Service(name) => self.show_service(&name).await,
            StatusRoute::Plan => self.plan().await,
            StatusRoute::Project => self.plan_project().await,
        }
    }

    /// The current ledger. Without a leader it is this master's copy, and `leader` is `None`.
    async fn best_view(&self) -> Result<View, Box<Reply>> {
        let leadership = self.api.board.leadership();
        if leadership.is_some_and(|now| now.leader.is_some())
            && let Ok(view) = self.view().await
        {
            return Ok(view);
        }
        let mut view = self.stale().await?;
        view.leader = None;
        Ok(view)
    }

    async fn overview(&self) -> Outcome {
        let (view, sight) = (self.best_view().await?, self.sight());
        let api = Arc::clone(self.api);
        let write = move |view: &View| Inspector::new(view, &sight).overview(&api);
        self.written(view, write).await
    }

    async fn detail(&self, name: &str) -> Outcome {
        let (view, sight) = (self.best_view().await?, self.sight());
        let inspector = Inspector::new(&view, &sight);
        let mut problems = Vec::from_iter(nodes::no_leader(&view));
        let service = inspector.service(self.api, name, &mut problems);
        let job = inspector.job(name, &mut problems);
        if service.is_none() && job.is_none() {
            let error = format!("no service or job is named '{name:.200}'");
            let hint = "`shoal status` lists them";
            return Err(Box::new(reply::problem(
                StatusCode::NOT_FOUND,
                error,
                "",
                hint,
            )));
        }
        if let Some(service) = &service {
            let is_own = |it: &Problem| it.object.as_ref() == Some(&service.summary.service);
            problems.extend(inspector.taken_ports(self.api).filter(is_own));
            problems.extend(inspector.broken_paths(self.api).into_iter().filter(is_own));
            problems.extend(
                inspector
                    .route_problems(self.api)
                    .into_iter()
                    .filter(is_own),
            );
            problems.extend(inspector.incomplete_operations().into_iter().filter(is_own));
            problems.extend(inspector.data_at_risk(self.api).filter(is_own));
            problems.extend(inspector.standing(self.api, Some(&service.summary.service)));
            problems.extend(
                inspector
                    .ingress_problems(self.api)
                    .into_iter()
                    .filter(is_own),
            );
            problems.extend(inspector.volume_problems(Some(&service.summary.service)));
        }
        problems.sort_by_key(|problem| problem.severity);
        Ok(listing(
            &view,
            &Detail {
                problems,
                service,
                job,
            },
        ))
    }
}

/// Reads the health of what one caller can see.
pub(super) struct Inspector<'a> {
    view: &'a View,
    sight: &'a Sight,
    seen: Seen<'a>,
    /// Built for the first analysis.
    cluster: OnceLock<Cluster<'a>>,
    analyses: Cell<usize>,
    assessor: Assessor<'a>,
}

impl<'a> Inspector<'a> {
    pub(super) fn new(view: &'a View, sight: &'a Sight) -> Inspector<'a> {
        Inspector {
            view,
            sight,
            seen: Seen::new(&view.state, sight),
            cluster: OnceLock::new(),
            analyses: Cell::new(0),
            assessor: Assessor::new(view),
        }
    }

    fn overview(&self, api: &Api) -> Overview {
        let mut overview = Overview::default();
        overview.problems.extend(nodes::no_leader(self.view));
        if self.sees_nodes() {
            let masters = nodes::masters(api, self.view);
            overview.nodes = Some(nodes::describe(
                self.view,
                self.sites(),
                &masters,
                &mut overview.problems,
            ));
            overview.problems.extend(self.expiring_credentials(api));
            overview
                .problems
                .extend(cluster::unavailable_providers(api));
            overview.problems.extend(self.unmanaged_tasks());
            overview.problems.extend(self.disconnected_frameworks());
            overview.problems.extend(self.expiring_frameworks());
            overview.problems.extend(self.delayed_notifications());
            overview.problems.extend(self.upgrade_problem());
            overview
                .problems
                .extend(offsite::problems(&self.view.state));
            overview.problems.extend(self.network_problems(api));
            overview.problems.extend(routes::oversized_tables(api));
            let snapshot = capacity::large_snapshot(api.board.snapshot_bytes());
            overview.problems.extend(snapshot);
            for (name, site) in self.sites() {
                let found = capacity::large_site(&self.view.state, name, site);
                overview.problems.extend(found);
            }
            overview
                .problems
                .extend(capacity::full_trashes(&self.view.state));
            overview.problems.extend(self.forwarding_problems(api));
            overview.problems.extend(self.nfs_problems(api));
            floating::describe(
                crate::floating::Reported::of(api, &self.view.state),
                &mut overview,
            );
        }
        overview.problems.extend(self.full_store(api));
        overview.problems.extend(self.taken_ports(api));
        overview.problems.extend(self.broken_paths(api));
        overview.problems.extend(self.ingress_problems(api));
        overview.problems.extend(self.route_problems(api));
        overview.problems.extend(self.volume_problems(None));
        overview.problems.extend(self.image_problems());
        overview.problems.extend(self.incomplete_operations());
        overview.problems.extend(self.data_at_risk(api));
        overview.problems.extend(self.standing(api, None));
        overview.problems.extend(self.dark_sites());
        overview.problems.extend(self.site_faults(&api.routes));
        overview.services = self.services(&mut overview.problems);
        overview.jobs = self.jobs(&mut overview.problems);
        overview.problems.sort_by_key(|problem| problem.severity);
        overview
    }

    /// A token with a prefix may not list masters or agents.
    fn sees_nodes(&self) -> bool {
        self.sight.prefix().is_none()
    }

    fn new_cluster(&self) -> Cluster<'a> {
        let cluster = Cluster::of(&self.view.state);
        match self.sees_nodes() {
            true => cluster.naming_agents(),
            false => cluster,
        }
    }

    /// The cluster for one more analysis, unless this request has had its share.
    fn cluster(&self) -> Option<&Cluster<'a>> {
        let done = self.analyses.replace(self.analyses.get() + 1);
        (done < STATUS_ANALYSES).then(|| self.cluster.get_or_init(|| self.new_cluster()))
    }

    fn placement_of_job(&self, row: &JobRow) -> Option<Placement> {
        let (state, cluster) = (&self.view.state, self.cluster()?);
        let needs = Needs::job(&row.spec, state.jobs.demands_of(row.number));
        Some(cluster.explain(&Filter::new(needs, &state.fleet(), [])))
    }

    /// Where a task of `shoal run` can start.
    pub(super) fn placement_of_run(&self, run: RunId) -> Option<Placement> {
        let state = &self.view.state;
        let filter = state.runs.filter(run, state.runs.run(run)?, &state.fleet());
        Some(self.cluster()?.explain(&filter))
    }
}

fn problem(severity: Severity, condition: Condition, message: String, next: String) -> Problem {
    Problem {
        severity,
        kind: condition.kind.to_owned(),
        condition: condition.name.to_owned(),
        object: None,
        message,
        next,
    }
}

/// The main reason why no agent can start a task, or `None` if one can.
fn blocker(placement: &Placement) -> Option<&str> {
    let reasons = || placement.reasons.iter();
    let everywhere = reasons().find(|reason| [0, placement.agents].contains(&reason.agents));
    // A permanent reason that excludes only some agents is often intended, as a constraint is.
    let main = everywhere
        .or_else(|| reasons().find(|reason| !reason.permanent))
        .or_else(|| reasons().next());
    let message = main.map_or("the cluster has no agents", |reason| &reason.message);
    (placement.feasible == 0).then_some(message)
}
