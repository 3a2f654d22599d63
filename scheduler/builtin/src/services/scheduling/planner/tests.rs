//! The size of accepts, the work of a step, and plans that the ledger overtakes.

use shoal_api::policy::Priority;
use shoal_api::service::{Constraint, Field, Rule, Share};
use shoal_api::{
    AgentInfo, FrameworkId, HostPort, Name, NodeId, OfferId, Origin, Role, ServiceSpec,
};

use super::*;
use crate::Fleet;
use crate::services::tests::sidecars::with_volume;
use crate::services::tests::spec;
use crate::services::{Moment, Others, ServiceChange, ServicesCommand, Wanted};

/// Idle agents on five hosts, indexed by their numbers.
#[derive(Default)]
struct Idle {
    infos: Vec<AgentInfo>,
    offers: Vec<Offer>,
}

impl Idle {
    fn new(count: u64) -> Idle {
        let (mut fleet, origin) = (Idle::default(), Origin::default());
        let resources = Resources::parse("cpus:256").unwrap();
        for number in 0..count {
            fleet.infos.push(AgentInfo {
                node: NodeId(number.into()),
                name: Name::new(&format!("a{number}")).unwrap(),
                http: HostPort::new(&format!("h{}", number % 5), 5051),
                resources: resources.clone(),
                attributes: Vec::new(),
                version: env!("CARGO_PKG_VERSION").into(),
            });
            fleet.offers.push(Offer {
                id: OfferId { origin, number },
                framework: FrameworkId::new("services").unwrap(),
                agent: AgentId { origin, number },
                role: Role::any(),
                resources: resources.clone(),
            });
        }
        fleet
    }

    /// The result, and the number of steps. A step may exceed its budget by the two scans of one search.
    fn plan(&self, services: &Services, budget: usize) -> (Plan<Claim>, Backlog, usize) {
        let (mut planner, mut steps) = (Planner::new(services, now().time, usize::MAX), 0);
        loop {
            let before = planner.placed;
            let done = planner.step(services, now().with(self), &self.offers, budget);
            steps += 1;
            assert!(planner.placed - before <= budget.div_ceil(PLACEMENT_WORK));
            assert!(planner.search.work <= budget + 2 * (self.offers.len() + PLACEMENT_WORK) + 30);
            if let Some((plan, backlog)) = done {
                return (plan, backlog, steps);
            }
        }
    }
}

impl Fleet for Idle {
    fn agents(&self) -> Vec<AgentId> {
        self.offers.iter().map(|it| it.agent).collect()
    }

    fn agent(&self, id: AgentId) -> Option<&AgentInfo> {
        self.infos.get(id.number as usize)
    }

    fn is_schedulable(&self, _: AgentId) -> bool {
        true
    }

    fn available(&self, id: AgentId, _: Option<InstanceId>) -> Resources {
        self.infos[id.number as usize].resources.clone()
    }

    fn home_region(&self) -> Option<&str> {
        None
    }
}

fn now() -> Moment {
    Moment::new(Instant::from_nanos(1), Timestamp::from_nanos(1))
}

fn service(instances: u32, rule: Option<Rule>) -> ServiceSpec {
    let (mut spec, field) = (spec(instances, 1), Field::Hostname);
    spec.ports.clear();
    spec.task.resources = Resources::parse("cpus:1").unwrap();
    spec.task.constraints = Vec::from_iter(rule.map(|rule| Constraint { field, rule }));
    spec
}

fn submit(services: &mut Services, name: usize, spec: ServiceSpec) {
    let service = ServiceId::new(&format!("/s{name}")).unwrap();
    let command = ServicesCommand::Change {
        changes: vec![ServiceChange {
            known: services.service(&service).map(|it| it.version),
            service,
            wanted: Wanted::Spec(Box::new(spec)),
        }],
        groups: Vec::new(),
        others: Others::Cancel,
    };
    services
        .apply(now().without_agents(), command, &mut Vec::new())
        .unwrap();
}

#[test]
fn a_burst_on_5000_agents_has_16_tasks_per_accept_and_linear_work() {
    let [small, large] = [500, 5_000].map(|agents: usize| {
        let mut services = Services::default();
        for name in 0..agents * 16 / 1_000 {
            submit(&mut services, name, service(1_000, None));
        }
        let (plan, _, steps) = Idle::new(agents as u64).plan(&services, 50_000);
        assert_eq!((plan.placements.len(), plan.deferred), (agents, 0));
        assert!(plan.placements.iter().all(|it| it.unbuilt.len() == 16));
        steps
    });
    assert!(
        small > 1 && large <= 12 * small,
        "{small} and {large} steps"
    );
}

#[test]
fn a_plan_does_not_depend_on_where_its_steps_end() {
    let (mut services, fleet) = (Services::default(), Idle::new(12));
    let rules = [
        Rule::Unique,
        Rule::GroupBy(5),
        Rule::MaxPer(3),
        Rule::Cluster(None),
    ];
    for (name, rule) in rules.into_iter().enumerate() {
        submit(&mut services, name, service(30, Some(rule)));
    }
    let whole = place(&services, now().with(&fleet), &fleet.offers);
    let tasks: usize = whole.placements.iter().map(|it| it.unbuilt.len()).sum();
    assert_eq!(tasks, 5 + 30 + 15 + 30);
    for budget in [1, 50, 300] {
        assert_eq!(fleet.plan(&services, budget).0, whole);
    }
}

#[test]
fn both_definitions_of_an_update_share_the_limits_of_one_plan() {
    let (mut services, fleet) = (Services::default(), Idle::new(5));
    let mut spec = service(8, Some(Rule::Unique));
    spec.trial.stops = vec![Share::Count(1)];
    submit(&mut services, 0, spec.clone());
    spec.config += 1;
    submit(&mut services, 0, spec);
    assert_eq!(Turn::all(&services, now().time).count(), 2);
    let whole = place(&services, now().with(&fleet), &fleet.offers);
    let tasks = Vec::from_iter(whole.placements.iter().map(|it| it.unbuilt.len()));
    assert_eq!(tasks, [1; 5]);
    assert_eq!(fleet.plan(&services, 1).0, whole);
}

#[test]
fn both_definitions_share_the_limits_when_they_create_volumes() {
    let (mut services, mut fleet) = (Services::default(), Idle::new(10));
    let mut spec = with_volume(service(8, Some(Rule::Unique)));
    for (info, offer) in fleet.infos.iter_mut().zip(&mut fleet.offers) {
        info.resources = Resources::parse("cpus:4;disk:1000").unwrap();
        (offer.resources, offer.role) = (info.resources.clone(), spec.holding.role.clone());
    }
    spec.trial.stops = vec![Share::Count(1)];
    submit(&mut services, 0, spec.clone());
    spec.config += 1;
    submit(&mut services, 0, spec);
    assert_eq!(Turn::all(&services, now().time).count(), 2);
    let plan = place(&services, now().with(&fleet), &fleet.offers);
    let mut hosts = Vec::from_iter(plan.placements.iter().map(|it| it.offer.number % 5));
    hosts.sort_unstable();
    assert_eq!(hosts, [0, 1, 2, 3, 4]);
}

#[test]
fn only_a_change_or_an_earlier_turn_outdates_a_plan() {
    let mut services = Services::default();
    submit(&mut services, 0, service(3, None));
    let (_, backlog, _) = Idle::new(2).plan(&services, 1);
    let outdates = |name, spec| {
        let mut later = services.clone();
        submit(&mut later, name, spec);
        backlog.is_outdated(&later, now().time)
    };
    let mut urgent = service(1, None);
    urgent.priority = Some(Priority {
        level: 10,
        keep: Share::Count(0),
    });
    assert!(!outdates(1, service(1, None)));
    assert!(outdates(1, urgent));
    assert!(outdates(0, service(4, None)));
}
