//! The filter and the ranking on idle agents.

use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::{
    AgentId, AgentInfo, Attribute, AttributeValue, HostPort, Name, NodeId, Origin, Resources, Role,
};

use super::*;
use crate::services::tests::spec;

type Agents = Vec<(AgentId, AgentInfo)>;

/// Agents `n0`, `n1` and so on. Only `n0` is in rack `a`.
fn agents(count: u64, resources: &str) -> Agents {
    let all = (0..count).map(|number| {
        let value = AttributeValue::Text(if number == 0 { "a" } else { "b" }.into());
        let info = AgentInfo {
            node: NodeId(number.into()),
            name: Name::new(&format!("n{number}")).unwrap(),
            http: HostPort::new(&format!("host{number}"), 5051),
            resources: Resources::parse(resources).unwrap(),
            attributes: vec![Attribute {
                name: "rack".into(),
                value,
            }],
            version: "0.1.0".into(),
        };
        (
            AgentId {
                origin: Origin(1),
                number,
            },
            info,
        )
    });
    all.collect()
}

const LARGE: &str = "cpus:8;mem:4096;ports:[31000-31099]";

fn targets(fleet: &Agents) -> Vec<Target<'_>> {
    let all = fleet.iter().map(|(id, _)| Target::of(fleet, *id).unwrap());
    all.collect()
}

/// Places up to `count` tasks beside those on `placed`. Returns each agent's load and the number of filter calls.
fn fill(fleet: &Agents, needs: Needs<'_>, placed: &[usize], count: usize) -> (Vec<u32>, usize) {
    let mut filter = Filter::new(needs, fleet, placed.iter().map(|at| fleet[*at].0));
    let (mut all, mut attempts) = (targets(fleet), 0);
    let mut search = Search::new(&all);
    for _ in 0..count {
        let found = search.find(&all, &mut filter, ANY_INSTANCE, |_, _| {
            attempts += 1;
            true
        });
        let Some((at, fit)) = found else { break };
        all[at].take(&fit, &mut filter);
    }
    let loads = fleet.iter().map(|(id, _)| filter.load(*id));
    (loads.collect(), attempts)
}

#[test]
fn an_image_goes_only_to_agents_that_run_its_platform_or_are_too_old_to_say() {
    let (mut fleet, mut spec) = (agents(4, LARGE), spec(1, 1));
    let kinds: [&[&str]; 3] = [
        &["amd64", "386"],
        &["arm64", "arm"],
        &["amd64", "386", "arm64"],
    ];
    for ((_, info), names) in fleet.iter_mut().zip(kinds) {
        info.version = "0.5.0".into();
        *info = info.clone().with_architectures(names);
    }
    for (platform, loads) in [
        ("linux/aarch64", [0, 1, 1, 1]),
        ("linux/amd64", [1, 0, 1, 1]),
    ] {
        let setting = shoal_api::container::Setting::Platform(platform.into());
        spec.demands = vec![shoal_api::task::Demand::Container(vec![setting])];
        let mut needs = Needs::service(&spec);
        needs.level = shoal_api::FormatLevel::FIRST;
        assert_eq!(fill(&fleet, needs, &[], 3).0, loads, "{platform}");
    }
}

#[test]
fn instances_go_to_the_emptiest_agents_and_other_tasks_to_the_first_fit() {
    let (fleet, mut spec) = (agents(4, LARGE), spec(1, 1));
    let service = |placed, count| fill(&fleet, Needs::service(&spec), placed, count).0;
    assert_eq!(service(&[0, 1, 3], 1), [1, 1, 1, 1]);
    assert_eq!(service(&[0, 0, 0, 2], 5), [3, 2, 2, 2]);
    let run = Needs::new(&spec.task.resources, &[]);
    assert_eq!(fill(&fleet, run, &[], 10).0, [8, 2, 0, 0]);
    let (field, rule) = (Field::Attribute("rack".into()), Rule::GroupBy(1));
    spec.task.constraints = vec![Constraint { field, rule }];
    assert_eq!(fill(&fleet, Needs::service(&spec), &[], 12).0, [6, 2, 2, 2]);
}

#[test]
fn the_filter_runs_about_once_per_task() {
    let (fleet, spec) = (agents(500, LARGE), spec(1, 1));
    for needs in [Needs::service(&spec), Needs::new(&spec.task.resources, &[])] {
        let (loads, attempts) = fill(&fleet, needs, &[], 4000);
        assert_eq!(loads, [8; 500]);
        assert!(attempts <= 4500, "{attempts}");
    }
}

#[test]
fn a_hostname_constraint_matches_a_name_only_if_no_hostname_does() {
    let (mut fleet, wanted) = (agents(3, LARGE), Resources::parse("cpus:8").unwrap());
    let (field, rule) = (Field::Hostname, Rule::Is("n1".into()));
    let all = [Constraint { field, rule }];
    assert_eq!(fill(&fleet, Needs::new(&wanted, &all), &[], 3).0, [0, 1, 0]);
    fleet[2].1.http.host = "n1".into();
    assert_eq!(fill(&fleet, Needs::new(&wanted, &all), &[], 3).0, [0, 0, 1]);
}

#[test]
fn a_request_without_room_rules_out_larger_ones_of_its_role() {
    let fleet = agents(2, "cpus:3;cpus(db):2;mem:64");
    let (all, read) = (targets(&fleet), |text| Resources::parse(text).unwrap());
    let (mut search, wanted) = (Search::new(&all), read("cpus:4;mem:32"));
    let mut filter = Filter::new(Needs::new(&wanted, &[]), &fleet, []);
    assert!(
        search
            .find(&all, &mut filter, ANY_INSTANCE, |_, _| true)
            .is_none()
    );
    let found = filter.check(ANY_INSTANCE, &all[0]).unwrap_err();
    assert!(matches!(found[..], [(Obstacle::Short(Scope::Role, ..), _)]));
    for (text, expected) in [("cpus:5;mem:32;disk:1", true), ("cpus:3;mem:32", false)] {
        assert_eq!(search.is_exhausted(&Needs::new(&read(text), &[])), expected);
    }
    filter.needs.role = Role::new("db").unwrap();
    assert!(!search.is_exhausted(&filter.needs));
    let fit = filter.check(ANY_INSTANCE, &all[0]).unwrap();
    assert_eq!(fit.resources, read("cpus:2;cpus(db):2;mem:32"));
}
