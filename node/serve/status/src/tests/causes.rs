//! Which problem is the cause of which.

use std::sync::Arc;

use shoal_api::Room;
use shoal_api::session::AgentMessage;
use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_offers::Presence;
use shoal_proxy::protocol::Failure;
use shoal_v1::status::{Problem, by_cause};

use super::harness::ingress;
use super::{Cluster, VOLUME, job, node, service};
use crate::causes::roots;

const ON_A: &str = "constraints = ['hostname == a']";
const ON_B: &str = "constraints = ['hostname == b']";

/// Each group as the id of its root, followed by those of its effects.
fn groups(problems: &[Problem], label: fn(&Problem) -> &str) -> Vec<String> {
    let line = |(root, effects): (&Problem, Vec<&Problem>)| {
        let effects = effects.into_iter().map(|it| format!(" > {}", label(it)));
        label(root).to_owned() + &String::from_iter(effects)
    };
    by_cause(problems).into_iter().map(line).collect()
}

impl Cluster {
    fn with_two_agents() -> Cluster {
        let mut cluster = Cluster::new("");
        cluster.add("b");
        cluster
    }

    /// The groups of all problems, in the order of their ids.
    fn causes(&mut self) -> Vec<String> {
        let mut all = self.problems();
        all.sort_by(|a, b| a.id.cmp(&b.id));
        let mut groups = groups(&all, |it| &it.id);
        groups.sort();
        groups
    }

    fn has_lease(&self, agent: &str) -> bool {
        let row = self.state().offers.agent(self.agent(agent)).unwrap();
        !matches!(row.presence, Presence::Unreachable { .. })
    }

    /// Kills an agent, and asserts the same groups before and after its lease has expired.
    #[track_caller]
    fn assert_after_death(&mut self, agent: &str, expected: &[&str]) {
        self.kill(agent);
        assert!(self.has_lease(agent));
        assert_eq!(self.causes(), expected, "with the lease");
        self.run(400);
        assert!(!self.has_lease(agent));
        assert_eq!(self.causes(), expected, "without the lease");
    }
}

#[test]
fn a_dead_agent_is_the_cause_of_its_stateful_service() {
    let mut cluster = Cluster::new("");
    let sized = "volumes = [{ path = 'data', size = '16MiB' }]";
    cluster.apply(&(service("db", VOLUME) + &service("sized", sized)));
    cluster.add("b");
    assert!(cluster.causes().is_empty());
    cluster.assert_after_death(
        "a",
        &["agent_disconnected > service_down//db > service_down//sized"],
    );
    cluster.revive("a");
    cluster.run(30);
    assert_eq!(cluster.causes(), [""; 0]);
}

#[test]
fn a_dead_agent_is_the_cause_of_dependants_through_two_levels_and_groups() {
    let mut cluster = Cluster::new("");
    cluster.apply(&service("store/db", VOLUME));
    cluster.add("b");
    let client = |name, server: &str| service(name, &format!("{ON_B}\ndepends_on = ['{server}']"));
    cluster.apply(
        &[
            client("api", "store/db"),
            client("web", "api"),
            client("report", "store"),
        ]
        .concat(),
    );
    cluster.kill("a");
    ["api", "web", "report"]
        .into_iter()
        .for_each(|it| cluster.crash(it));
    assert_eq!(
        cluster.causes(),
        [
            "agent_disconnected > service_down//api > service_down//report > service_down//store/db > service_down//web"
        ]
    );
    cluster.revive("a");
    assert_eq!(
        cluster.causes(),
        [
            "service_down//api > service_down//web",
            "service_down//report"
        ]
    );
}

#[test]
fn a_dead_agent_is_the_cause_of_instances_that_fit_nowhere_else() {
    let mut cluster = Cluster::with_two_agents();
    cluster.apply(&(service("web", "instances = 2\ncpus = 3") + &service("one", ON_B)));
    cluster.assert_after_death(
        "b",
        &["agent_disconnected > service_degraded//web > service_down//one"],
    );
}

#[test]
fn a_dead_agent_is_the_cause_of_the_snapshots_that_it_stores_or_should_take() {
    let unavailable = "snapshot_failing//db > snapshot_unavailable//data";
    for (dead, effects) in [
        ("a", "service_down//db > snapshot_failing//db"),
        ("b", unavailable),
    ] {
        let mut cluster = Cluster::new("");
        cluster.apply(&service("db", &format!("{VOLUME}\nsnapshots.every = '1h'")));
        cluster.add("b");
        cluster.snapshot("/data", "b", 3 * 3_600);
        assert_eq!(cluster.causes(), ["snapshot_failing//db"]);
        cluster.assert_after_death(dead, &[&format!("agent_disconnected > {effects}")]);
    }
}

#[test]
fn a_dead_agent_is_the_cause_of_a_job_only_if_it_could_run_it() {
    let (effect, own) = (
        ["agent_disconnected > job_unplaceable/dump"],
        ["agent_disconnected", "job_unplaceable/dump"],
    );
    for (keys, expected) in [(ON_B, &effect[..]), ("cpus = 5", &own)] {
        let mut cluster = Cluster::with_two_agents();
        cluster.apply(&job(keys));
        cluster.kill("b");
        cluster.start_job();
        assert_eq!(cluster.causes(), expected);
    }
}

#[test]
fn a_dead_agent_is_the_cause_of_a_route_without_its_authentication_service() {
    let mut cluster = Cluster::with_two_agents();
    let route = "ports.http = { hostnames = ['a.test'], http.forward_auth = '/auth' }";
    cluster.put("", &ingress("a"));
    cluster.apply(&service("auth", &format!("{ON_B}\nports.http = {{}}")));
    cluster.apply(&service("web", &format!("{ON_A}\n{route}")));
    cluster.kill("b");
    cluster.run(400);
    assert_eq!(
        cluster.causes(),
        ["agent_disconnected > route_auth_unavailable//web > service_down//auth"]
    );
}

#[test]
fn a_dead_agent_is_the_cause_of_failed_connections_to_its_instances() {
    let mut cluster = Cluster::with_two_agents();
    cluster.apply(&service(
        "web",
        "instances = 2\ncpus = 3\nports.http.publish = 80",
    ));
    let failures = Arc::new(vec![Failure {
        service: "/web".to_owned(),
        ..Failure::default()
    }]);
    cluster.observe(move |it| it.agents.broken_paths = [(node("a"), Arc::clone(&failures))].into());
    assert_eq!(cluster.causes(), ["service_unreachable//web"]);
    cluster.kill("b");
    assert_eq!(
        cluster.causes(),
        ["agent_disconnected > service_degraded//web > service_unreachable//web"]
    );
}

#[test]
fn a_service_with_its_own_fault_stays_a_root_while_another_agent_is_dead() {
    let mut cluster = Cluster::with_two_agents();
    cluster.apply(&service("filler", &format!("{ON_A}\ncpus = 3")));
    let all = [
        service("broken", ""),
        service("huge", "cpus = 5"),
        service("pinned", &format!("{ON_A}\ncpus = 2")),
    ];
    cluster
        .first_reports
        .insert("broken", (shoal_api::TaskState::Failed, ""));
    cluster.apply(&all.concat());
    cluster.run(60);
    let own = [
        "service_down//broken",
        "service_down//huge",
        "service_down//pinned",
    ];
    assert_eq!(cluster.causes(), own);
    cluster.assert_after_death("b", &[&["agent_disconnected"], &own[..]].concat());
}

#[test]
fn a_lost_volume_is_the_cause_of_its_service_and_of_the_dependants() {
    let mut cluster = Cluster::new("");
    cluster.apply(&service("db", VOLUME));
    cluster.add("b");
    cluster.apply(&service("web", &format!("{ON_B}\ndepends_on = ['db']")));
    cluster.snapshot("/data", "b", 60);
    cluster.command(set_snapshotted(&Subject::parse("/data"), true));
    cluster.kill("a");
    cluster.remove("a");
    cluster.crash("web");
    assert_eq!(
        cluster.causes(),
        ["volume_lost//data > service_down//db > service_down//web"]
    );
}

#[test]
fn a_node_that_is_master_and_agent_is_one_cause() {
    let mut cluster = Cluster::with_two_agents();
    cluster.apply(&service("web", ON_A));
    cluster.observe_voters(|all| all[0].is_alive = false);
    cluster.assert_after_death(
        "a",
        &["agent_disconnected > master_missing > service_down//web"],
    );
    cluster.observe_voters(|all| all[1].is_alive = false);
    assert_eq!(
        cluster.causes(),
        ["agent_disconnected > service_down//web", "master_missing"]
    );
}

#[test]
fn a_full_disk_is_one_cause() {
    let mut cluster = Cluster::new("");
    cluster.observe_voters(|all| (all[0].is_disk_full, all[0].has_failed_backup) = (true, true));
    assert_eq!(cluster.causes(), ["master_disk_full > backup_failing"]);
    cluster.send("a", AgentMessage::Room(Room::Full));
    cluster.apply(&(service("web", "") + &job("")));
    cluster.start_job();
    assert_eq!(
        cluster.causes(),
        [
            "agent_disk_full > backup_failing > job_unplaceable/dump > master_disk_full > service_down//web"
        ]
    );
}

#[test]
fn a_dark_site_stands_for_its_agents_and_their_services() {
    let mut cluster = Cluster::new("site:shop");
    cluster.apply(&(service("till", "site = 'shop'") + &service("db", VOLUME)));
    cluster.add("b");
    cluster.assert_after_death("a", &["site_dark/shop > service_down//db"]);
}

#[test]
fn missing_masters_are_the_cause_of_no_leader_only_without_a_majority() {
    let mut cluster = Cluster::new("");
    cluster.has_leader = false;
    cluster.observe_voters(|all| all[1].is_alive = false);
    assert_eq!(cluster.causes(), ["master_missing", "no_leader"]);
    cluster.observe_voters(|all| (all[1].is_alive, all[2].is_alive) = (false, false));
    assert_eq!(cluster.causes(), ["master_missing > no_leader"]);
}

#[test]
fn a_second_dead_agent_keeps_the_id() {
    let mut cluster = Cluster::with_two_agents();
    cluster.apply(&(service("db", ON_A) + &service("web", ON_B)));
    cluster.kill("b");
    assert_eq!(cluster.causes(), ["agent_disconnected > service_down//web"]);
    cluster.kill("a");
    assert_eq!(
        cluster.causes(),
        ["agent_disconnected > service_down//db > service_down//web"]
    );
    cluster.revive("b");
    assert_eq!(cluster.causes(), ["agent_disconnected > service_down//db"]);
}

/// The ledger refuses services that depend on each other, so this gives the suspects directly.
#[test]
fn problems_that_explain_each_other_have_one_root() {
    let of = |suspects: &[&[usize]]| roots(suspects.len(), |it| suspects[it].iter().copied());
    assert_eq!(of(&[&[0], &[]]), [0, 1]);
    assert_eq!(of(&[&[1], &[0]]), [1, 1]);
    assert_eq!(of(&[&[1], &[2], &[0]]), [2, 2, 2]);
    assert_eq!(of(&[&[1], &[0, 2], &[]]), [2, 2, 2]);
}

/// The groups of entries that have a message, an id and a cause.
fn grouped(entries: &[[&str; 3]]) -> Vec<String> {
    let problem = |[message, id, cause]: &[&str; 3]| {
        let mut entry = serde_json::json!({ "severity": "error", "kind": "service", "message": message, "next": "" });
        if !id.is_empty() {
            (entry["id"], entry["cause"]) = ((*id).into(), (*cause).into());
        }
        serde_json::from_value::<Problem>(entry).unwrap()
    };
    groups(&Vec::from_iter(entries.iter().map(problem)), |it| {
        &it.message
    })
}

#[test]
fn a_group_is_where_its_first_entry_is() {
    let entries = [
        ["db", "db", "agent"],
        ["job", "job", "job"],
        ["agent", "agent", "agent"],
        ["web", "web", "agent"],
    ];
    assert_eq!(grouped(&entries), ["agent > db > web", "job"]);
}

#[test]
fn an_effect_whose_cause_is_not_listed_stands_alone() {
    assert_eq!(
        grouped(&[["db", "db", "agent"], ["web", "web", "agent"]]),
        ["db", "web"]
    );
}

#[test]
fn each_entry_of_an_old_master_is_its_own_group() {
    assert_eq!(grouped(&[["db", "", ""], ["web", "", ""]]), ["db", "web"]);
}

#[test]
fn a_system_service_that_matches_no_agent_names_its_constraint() {
    let mut cluster = Cluster::new("");
    cluster.apply(&service(
        "logs",
        "instances = 'all'\nconstraints = ['tier == gpu']",
    ));
    cluster.run(30);
    cluster.skip(10);
    let problems = cluster.problems();
    let [problem] = &problems[..] else {
        panic!("{problems:?}")
    };
    assert!(problem.message.contains("constraint"), "{problem:?}");
    assert_eq!(problem.next, "shoal why /logs");
}
