//! System services, reconciled per agent.

use super::indexes::constrained;
use super::sidecars::{in_site, with_sidecar, with_volume};
use super::*;

fn system(config: u64) -> ServiceSpec {
    ServiceSpec {
        kind: ServiceKind::Everywhere,
        ..spec(1, config)
    }
}

fn on_edge(config: u64, value: &str) -> ServiceSpec {
    let rule = Rule::Is(Arc::from(value));
    constrained(system(config), Field::Attribute(Arc::from("edge")), rule)
}

impl World {
    /// Does what the leader does when agents have changed.
    fn sync(&mut self) {
        let outdated = |world: &World| {
            let now = world.now.with(&world.agents);
            world.services.outdated_system_services(now)
        };
        for _ in 0..2 {
            let command = ServicesCommand::SyncAgents(outdated(self));
            self.apply(command).unwrap();
            self.converge();
        }
        assert_eq!(outdated(self), [0; 0], "the leader would propose again");
    }

    fn by_agent(&self) -> Vec<(u64, u64)> {
        let mut all = self.column(|one| (one.agent, one.config));
        all.sort_unstable();
        all
    }

    fn set_memory(&mut self, agent: usize, megabytes: u32) {
        let text = format!("cpus:8;mem:{megabytes};ports:[31000-31099]");
        self.agents.list[agent].1.resources = Resources::parse(&text).unwrap();
    }
}

#[test]
fn small_and_cordoned_agents_neither_block_an_update_nor_lose_their_instance() {
    let mut world = World::new(5);
    world.set_memory(0, 16);
    world.set_memory(1, 32);
    world.deploy(system(1));
    assert!(world.is_deployed());
    world.agents.cordoned.insert(2);
    let mut larger = system(2);
    larger.task.resources = Resources::parse("cpus:1;mem:64").unwrap();
    world.set(&[("/web", larger)]).unwrap();
    assert_eq!(world.by_agent().len(), 3, "one at a time");
    world.converge();
    assert!(world.is_deployed());
    assert_eq!(world.by_agent(), [(1, 1), (2, 1), (3, 2), (4, 2)]);
    world.agents.cordoned.clear();
    world.set_memory(0, 64);
    world.sync();
    assert_eq!(world.by_agent(), [(0, 2), (1, 1), (2, 2), (3, 2), (4, 2)]);
    assert!(
        world
            .layout()
            .iter()
            .all(|one| u64::from(one.index) == one.agent)
    );
}

#[test]
fn an_attribute_change_moves_the_instance_of_that_agent() {
    let mut world = World::new(4);
    for agent in 0..3 {
        world.set_attribute(agent, "edge", "yes");
    }
    world.deploy(on_edge(1, "yes"));
    let before = world.layout();
    world.set_attribute(0, "edge", "no");
    world.set_attribute(3, "edge", "yes");
    world.sync();
    assert_eq!(world.by_agent(), [(1, 1), (2, 1), (3, 1)]);
    assert_eq!(world.layout()[..2], before[1..]);
}

#[test]
fn an_update_that_can_run_nowhere_stops_nothing() {
    let mut huge = on_edge(2, "yes");
    huge.task.resources = Resources::parse("cpus:100").unwrap();
    for update in [huge, on_edge(2, "typo")] {
        let mut world = World::new(2);
        world.set_attribute(0, "edge", "yes");
        world.set_attribute(1, "edge", "yes");
        world.deploy(on_edge(1, "yes"));
        world.deploy(update);
        world.sync();
        assert_eq!(world.by_agent(), [(0, 1), (1, 1)]);
        assert!(!world.is_deployed());
    }
}

#[test]
fn the_upgrade_keeps_the_instances_of_a_system_service() {
    let mut world = World::new(3);
    world.now.level = FormatLevel::FIRST;
    world.deploy(system(1));
    world.apply(ServicesCommand::Resize(vec![(1, 3)])).unwrap();
    world.converge();
    let before = world.column(|one| one.id);
    world.now.level = FormatLevel::NEWEST;
    world.services.assign_all_indexes(FormatLevel::NEWEST);
    world.sync();
    assert_eq!((before.len(), world.column(|one| one.id)), (3, before));
}

#[test]
fn the_upgrade_stops_no_further_instance_in_the_update_of_a_system_service() {
    let mut world = World::new(3);
    world.now.level = FormatLevel::FIRST;
    world.deploy(system(1));
    world.apply(ServicesCommand::Resize(vec![(1, 3)])).unwrap();
    world.converge();
    let mut update = system(2);
    (
        update.instances,
        update.upgrade.minimum,
        update.upgrade.surplus,
    ) = (3, 500, 0);
    world.set(&[("/web", update)]).unwrap();
    world.pass(Duration::from_secs(2));
    assert_eq!(world.claim().len(), 1);
    world.now.level = FormatLevel::NEWEST;
    world.services.assign_all_indexes(FormatLevel::NEWEST);
    let before = world.by_agent();
    world.apply(ServicesCommand::SyncAgents(vec![1])).unwrap();
    assert_eq!((before.len(), world.by_agent()), (3, before));
}

#[test]
fn a_service_changes_its_kind_and_is_suspended() {
    let mut world = World::new(3);
    world.deploy(spec(5, 1));
    world.deploy(system(2));
    assert_eq!(world.by_agent(), [(0, 2), (1, 2), (2, 2)]);
    world.deploy(ServiceSpec {
        instances: 0,
        ..system(2)
    });
    assert_eq!(world.by_agent(), []);
    world.deploy(system(2));
    world.deploy(spec(4, 3));
    assert_eq!(world.column(|one| one.config), [3; 4]);
    assert!(world.is_deployed());
}

#[test]
fn each_agent_keeps_its_index_and_its_volumes() {
    let mut world = World::with_disks(4);
    let late = world.agents.list.pop().unwrap();
    (0..3).for_each(|agent| world.set_attribute(agent, "edge", "yes"));
    world.deploy(with_volume(on_edge(1, "yes")));
    let first = world.homes();
    assert_eq!(first.len(), 3);

    // One agent stops matching, one is down for maintenance, and a new one joins.
    world.agents.list.push(late);
    world.set_attribute(0, "edge", "no");
    let down = world.agents.list.remove(1);
    world.sync();
    world.set_attribute(2, "edge", "yes");
    world.sync();
    assert_eq!(world.column(|one| (one.index, one.agent)), [(2, 2), (3, 3)]);
    world.agents.list.insert(1, down);
    world.set_attribute(0, "edge", "yes");
    world.sync();
    let all = world.homes();
    assert_eq!(all[..3], first);

    // No agent has room for a second volume, so the update must count on the first.
    let update = with_volume(with_sidecar(on_edge(2, "yes")));
    world.deploy(update.clone());
    assert_eq!(world.column(|one| one.config), [2; 4]);
    world.deploy(ServiceSpec {
        instances: 0,
        ..update.clone()
    });
    assert_eq!(world.homes(), []);
    world.deploy(update);
    assert_eq!(world.homes(), all);
}

#[test]
fn a_service_keeps_its_volumes_when_it_becomes_a_system_service() {
    let mut world = World::with_disks(2);
    world.agents.cordoned.insert(0);
    world.deploy(with_volume(spec(1, 1)));
    let first = world.homes();
    world.deploy(with_volume(spec(0, 1)));
    world.agents.cordoned.clear();
    world.deploy(with_volume(system(2)));
    assert_eq!(world.column(|one| (one.index, one.agent)), [(0, 1), (1, 0)]);
    assert_eq!(world.homes()[..1], first);
}

#[test]
fn an_agent_that_is_too_old_for_an_update_keeps_its_instance() {
    let [mut of_site, mut closed] = [2, 2].map(|config| with_sidecar(system(config)));
    of_site.demands = vec![in_site()];
    closed.pod.as_mut().unwrap().containers[0].demands = vec![shoal_api::task::Demand::NoNetwork];
    for update in [of_site, closed] {
        let mut world = World::new(2);
        world.agents.list[0].1.version = Arc::from("0.2.0");
        world.agents.list[1].1.version = Arc::from("0.3.0");
        world.deploy(system(1));
        world.deploy(update);
        assert_eq!(world.by_agent(), [(0, 1), (1, 2)]);
        world.agents.list[0].1.version = Arc::from("0.3.0");
        world.sync();
        assert_eq!(world.by_agent(), [(0, 2), (1, 2)]);
    }
}

#[test]
fn an_update_resumes_after_agents_were_briefly_unavailable() {
    let mut world = World::new(3);
    world.deploy(system(1));
    world.set(&[("/web", system(2))]).unwrap();
    let outdated = world.by_agent().into_iter().map(|(agent, _)| agent);
    world.agents.cordoned.extend(outdated);
    world.converge();
    assert!(!world.is_deployed());
    world.agents.cordoned.clear();
    world.sync();
    assert_eq!(world.by_agent(), [(0, 2), (1, 2), (2, 2)]);
}

#[test]
fn the_hosts_pid_namespace_needs_an_agent_that_permits_it() {
    use shoal_api::container::Setting;
    use shoal_api::task::Demand;
    for (mut own, expected) in [(system(1), 2), (spec(4, 1), 4)] {
        let mut world = World::new(4);
        // An old agent that has said nothing, one that has refused, a current one, and one with `allow_privileged`.
        let agents = [
            ("0.4.0", None),
            ("0.4.0", Some(false)),
            ("0.5.0", None),
            ("0.5.0", Some(true)),
        ];
        for ((_, info), (version, permits)) in world.agents.list.iter_mut().zip(agents) {
            info.version = Arc::from(version);
            *info = permits
                .into_iter()
                .fold(info.clone(), AgentInfo::with_host_pid);
        }
        own.demands = vec![Demand::Container(vec![Setting::HostPid])];
        world.deploy(own);
        let mut used = world.by_agent();
        assert!(world.is_deployed() && used.len() == expected, "{used:?}");
        used.dedup();
        assert_eq!(used, [(0, 1), (3, 1)]);
    }
}

#[test]
fn only_a_whole_batch_overrides_the_minimum_healthy_count() {
    for (is_whole, serving) in [(true, 7), (false, 11)] {
        let with = |config| {
            let mut spec = system(config);
            spec.trial.batch = Some(shoal_api::service::Share::Count(5));
            let rule = shoal_api::supervision::Rule::WholeBatch;
            spec.demands.extend(is_whole.then(|| rule.into()));
            spec
        };
        let mut world = World::new(12);
        world.deploy(with(1));
        world.set(&[("/web", with(2))]).unwrap();
        assert_eq!(world.by_agent().len(), serving);
        world.converge();
        assert!(world.is_deployed());
        assert!(world.by_agent().iter().all(|(_, config)| *config == 2));
    }
}
