//! The status of the cluster, and the part of it that concerns one name.

use std::collections::BTreeSet;

use shoal_api::ServiceId;
use shoal_v1::status::{Detail, Object, Overview, Problem};

use crate::causes;
use crate::conditions::{self, AGENT_REMOVAL_PAUSED, NO_LEADER};
use crate::floating::Reported;
use crate::inspector::{Inspector, Only, job_name};

impl Inspector<'_> {
    /// All problems that the caller may see, with their causes. Errors come first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = conditions::detect(self);
        causes::assign(self, &mut problems);
        problems.sort_by_key(|problem| problem.severity);
        problems
    }

    /// The status of everything that the caller may see.
    pub fn overview(&self) -> Overview {
        let floating = Reported::of(&self.observed.agents, &self.view.state).0;
        let floating = floating
            .into_iter()
            .filter(|((site, _), _)| site.is_none() && self.sees_nodes());
        Overview {
            problems: self.problems(),
            nodes: self.sees_nodes().then(|| conditions::nodes::count(self)),
            floating: floating.map(|(_, it)| it).collect(),
            services: Vec::from_iter(self.examined_services().iter().map(|it| it.summary.clone())),
            jobs: Vec::from_iter(self.examined_jobs().iter().map(|it| it.summary.clone())),
        }
    }

    /// The status of the service and the job with this name, with the causes of their problems. `None` if the caller
    /// sees neither.
    pub fn detail(mut self, name: &str) -> Option<Detail> {
        let service = format!("/{}", name.trim_matches('/'));
        let related = ServiceId::new(&service).map(|it| causes::related(&self.view.state, it));
        self.only = Some(Only {
            related: related.unwrap_or_default(),
            job: job_name(name),
        });
        let (service, job) = (self.service(name), self.job(name));
        if service.is_none() && job.is_none() {
            return None;
        }
        let (own, mut problems) = (self.own_objects(name), self.problems());
        let is_delayed = (self.wait().zip(self.find_service(name)))
            .is_some_and(|(wait, (_, row))| wait.for_service(row).is_some());
        let is_own = |it: &Problem| {
            it.condition == NO_LEADER.name
                || (is_delayed && it.condition == AGENT_REMOVAL_PAUSED.name)
                || it.objects.first().is_some_and(|it| own.contains(it))
        };
        let causes = BTreeSet::from_iter(
            problems
                .iter()
                .filter(|it| is_own(it))
                .map(|it| it.cause.clone()),
        );
        problems.retain(|it| is_own(it) || causes.contains(&it.id));
        Some(Detail {
            problems,
            service,
            job,
        })
    }

    /// The workloads with a name, with the named volumes and the site of the service.
    fn own_objects(&self, name: &str) -> BTreeSet<Object> {
        let mut all = BTreeSet::from_iter(self.jobs().map(|(name, _)| Object::job(name)));
        if let Some((id, row)) = self.find_service(name) {
            all.extend(self.volumes_of(id.as_str()));
            all.extend(self.site_of(row).map(|(name, _)| Object::site(name)));
            all.insert(Object::service(id));
        }
        all
    }
}
