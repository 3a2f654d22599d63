//! A service that sends notifications, and is updated, suspended and removed.

use shoal_api::{FormatLevel, Resources, ServiceId};
use shoal_builtin::services::{ServiceRow, Wanted};
use shoal_controllers::alerts::{Alerts, Diagnosis, Diagnostics};
use shoal_controllers::health::Deployment;
use shoal_master::{Request, View};

use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::builtin::steady_service;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::services::change;

const LABELS: &str = r#"{"labels": {"SHOAL_NOTIFY": "down,crash-loop,recovered,deployment-failed,deployment-succeeded"}}"#;

/// Treats every pending instance as one that fits nowhere.
#[derive(Debug)]
pub(in crate::cluster) struct Pessimist;

pub(in crate::cluster) fn controller() -> Alerts<Pessimist> {
    Alerts::new(Pessimist)
}

impl Diagnostics for Pessimist {
    fn of<'a>(
        &'a self,
        view: &'a View,
    ) -> impl Fn(&ServiceId, &ServiceRow, Option<Deployment<'_>>) -> Diagnosis + 'a {
        move |_, row, _| {
            let mut instances = view.state.services.instances_of(row.number);
            Diagnosis {
                is_blocked: instances.any(|(_, it)| it.placed().is_none()),
                problem: None,
            }
        }
    }
}

impl Simulated for Alerts<Pessimist> {
    fn perform(_: &mut Cluster, effect: Self::Effect, _: &mut Tasks<()>) {
        match effect {}
    }
}

impl Cluster {
    /// Creates or changes the service.
    pub(super) fn operate_alerts(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let id = ServiceId::new("/watched").expect("it is a path");
        let (row, rng) = (state.services.service(&id), &mut whole.rng);
        let is_active = whole.phase == Phase::Operating
            && whole.features.has(Feature::Services)
            && state.level() > FormatLevel::FIRST;
        if !is_active || !rng.chance(row.map_or(300, |_| 70)) {
            return None;
        }
        let instances = u32::from(rng.chance(900));
        let mut spec = steady_service(rng, instances);
        // No agent has that much, so a new service stays down.
        let resources = if rng.chance(300) {
            "cpus:1000"
        } else {
            "cpus:0.01"
        };
        spec.task.resources = Resources::parse(resources).expect("it is well formed");
        (spec.config, spec.definition) = (row.map_or(0, |it| it.spec.config + 1), LABELS.into());
        let wanted = match row.is_some() && rng.chance(300) {
            true => Wanted::Nothing,
            false => Wanted::Spec(Box::new(spec)),
        };
        Some(Request::ChangeServices(change(&id, row, wanted)))
    }
}
