//! Tests of several members on one network without delay. Each member's agent does at once what its machine requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::ring::Ring;
use shoal_api::{Bugs, Generation, Instant, NodeId, Timestamp};

use crate::note::{Datagram, Mark, Note, Process};
use crate::plan::{Job, Member, Service};
use crate::{Config, Input, Local, MemberState, Output, Plan, Site, State, limits};

const TILL: &str = "/till";
const AFTER: u64 = 30;
const CURRENT: i64 = 2;

/// Members are numbered in the order of the service's hash ring.
struct Net {
    now: Instant,
    nodes: Vec<NodeId>,
    sites: Vec<Site>,
    locals: Vec<Local>,
    generation: u64,
    dead: BTreeSet<usize>,
    /// The links that drop notes, as (from, to).
    cut: BTreeSet<(usize, usize)>,
    /// The requests since the last [`Net::pass`].
    requests: Vec<String>,
    datagrams: usize,
}

fn process(task: &str, state: State) -> Process {
    Process {
        service: TILL.to_owned(),
        task: task.to_owned(),
        configured: CURRENT,
        is_standby: task.starts_with("standby"),
        state: state.into(),
        ..Process::default()
    }
}

impl Net {
    /// A settled site whose members have these tasks. It wants as many instances as it has.
    fn new(tasks: &[&[&str]]) -> Net {
        let ring = Ring::new((1..=tasks.len() as u128).map(NodeId));
        let initial = |task: &&str| match task.starts_with("standby") {
            true => process(task, State::Idle),
            false => process(task, State::Healthy),
        };
        let locals = tasks.iter().map(|own| Local {
            processes: own.iter().map(initial).collect(),
            ..Local::default()
        });
        let mut net = Net {
            now: Instant::ZERO,
            nodes: ring.order(TILL).collect(),
            sites: Vec::new(),
            locals: locals.collect(),
            generation: 0,
            dead: (0..tasks.len()).collect(),
            cut: BTreeSet::new(),
            requests: Vec::new(),
            datagrams: 0,
        };
        net.sites = (0..tasks.len()).map(|at| net.machine(at)).collect();
        let all = net.locals.iter().flat_map(|local| &local.processes);
        let plan = net.plan(1, all.filter(|one| !one.is_standby).count() as u32);
        (0..tasks.len()).for_each(|at| net.boot(at, Arc::clone(&plan)));
        net.expect(2 * AFTER, &[]);
        net
    }

    fn plan(&self, index: u64, instances: u32) -> Arc<Plan> {
        let member = |node: &NodeId| Member {
            node: (*node).into(),
            ..Member::default()
        };
        Arc::new(Plan {
            index,
            members: self.nodes.iter().map(member).collect(),
            services: vec![Service {
                id: TILL.to_owned(),
                instances,
                configured: CURRENT,
                takeover_after_ms: AFTER * 1_000,
                is_movable: true,
                ..Service::default()
            }],
            jobs: vec![Job {
                name: "report".to_owned(),
                holders: self.nodes.iter().take(2).map(|&one| one.into()).collect(),
            }],
            ..Plan::default()
        })
    }

    fn machine(&mut self, at: usize) -> Site {
        self.generation += 1;
        let config = Config {
            node: self.nodes[at],
            generation: Generation(self.generation),
            bugs: Bugs::NONE,
        };
        Site::new(config, BTreeMap::new())
    }

    fn boot(&mut self, at: usize, plan: Arc<Plan>) {
        self.sites[at] = self.machine(at);
        self.dead.remove(&at);
        self.step(at, Input::Plan(plan));
        self.step(at, Input::Local(self.locals[at].clone()));
    }

    fn reboot(&mut self, at: usize) {
        self.boot(at, Arc::clone(self.sites[at].plan().unwrap()));
    }

    fn step(&mut self, at: usize, input: Input) {
        if self.dead.contains(&at) {
            return;
        }
        let wall = Timestamp::from_nanos(self.now.as_nanos() as i64);
        self.sites[at].step(self.now, wall, input);
        while let Some(output) = self.sites[at].poll_output() {
            match output {
                Output::Note { to, bytes } => {
                    assert!(bytes.len() <= limits::DATAGRAM_BYTES);
                    self.datagrams += 1;
                    let Some(to) = self.nodes.iter().position(|node| *node == to) else {
                        continue;
                    };
                    if !self.cut.contains(&(at, to)) {
                        let from = self.nodes[at];
                        self.step(to, Input::Note { from, bytes });
                    }
                }
                Output::TakeOver(task) => {
                    self.requests.push(format!("start {task}"));
                    self.set(at, process(&task, State::Healthy));
                }
                Output::StandDown(task) => {
                    self.requests.push(format!("stop {task}"));
                    self.set(at, process(&task, State::Idle));
                }
                Output::Volumes(it) => panic!("no member has volumes: {it:?}"),
                Output::JobTaken { job, .. } => self.requests.push(format!("{at} stores {job}")),
            }
        }
    }

    /// Adds or replaces a task of a member.
    fn set(&mut self, at: usize, process: Process) {
        let own = &mut self.locals[at].processes;
        own.retain(|one| one.task != process.task);
        own.push(process);
        self.step(at, Input::Local(self.locals[at].clone()));
    }

    fn pass(&mut self, seconds: u64) -> Vec<String> {
        for _ in 0..seconds * 20 {
            self.now = self.now + Duration::from_millis(50);
            for at in 0..self.sites.len() {
                if (self.sites[at].next_deadline()).is_some_and(|due| due <= self.now) {
                    self.step(at, Input::Wake);
                }
            }
        }
        std::mem::take(&mut self.requests)
    }

    #[track_caller]
    fn expect(&mut self, seconds: u64, requests: &[&str]) {
        assert_eq!(self.pass(seconds), requests);
    }

    /// The requests come after `seconds`, give or take one interval between notes, and no others follow.
    #[track_caller]
    fn expect_after(&mut self, seconds: u64, requests: &[&str]) {
        self.expect(seconds - 3, &[]);
        self.expect(7, requests);
        self.expect(4 * AFTER, &[]);
    }

    /// A process exits `times` times, and is healthy for `seconds` after each restart. Returns the requests.
    fn crash(&mut self, at: usize, task: &str, times: usize, seconds: u64) -> Vec<String> {
        let mut requests = Vec::new();
        for (state, seconds) in [(State::Restarting, 3), (State::Healthy, seconds)].repeat(times) {
            self.set(at, process(task, state));
            requests.extend(self.pass(seconds));
        }
        requests
    }

    fn isolate(&mut self, at: usize) {
        for other in 0..self.nodes.len() {
            self.cut.extend([(at, other), (other, at)]);
        }
    }

    fn routes(&self, at: usize) -> BTreeSet<&str> {
        let all = self.sites[at].view().unwrap().services[0].processes.iter();
        let routed = all.filter(|one| one.is_routed);
        routed.map(|one| one.task.as_str()).collect()
    }

    /// The state of the member `of` in the view of the member `at`.
    fn state(&self, at: usize, of: usize) -> MemberState {
        self.sites[at].view().unwrap().members[of].state
    }
}

#[test]
fn the_first_standby_on_the_ring_replaces_a_dead_member_until_it_returns() {
    let mut net = Net::new(&[&["standby-b"], &["standby-a", "one"], &["two"]]);
    assert_eq!(net.routes(0), ["one", "two"].into());
    net.dead.insert(2);
    net.expect(10, &[]);
    assert_eq!(net.state(0, 2), MemberState::Silent);
    assert_eq!(net.routes(0), ["one"].into());
    net.expect_after(AFTER - 10, &["start standby-b"]);
    assert_eq!(net.state(1, 2), MemberState::Down);
    assert_eq!(net.routes(1), ["one", "standby-b"].into());
    net.reboot(2);
    net.expect_after(AFTER, &["stop standby-b"]);
    assert_eq!(net.routes(2), ["one", "two"].into());
}

#[test]
fn a_standby_of_the_current_definition_comes_first() {
    let mut net = Net::new(&[&["standby-old"], &["standby-new"], &["one"]]);
    let mut old = process("standby-old", State::Idle);
    old.configured = CURRENT - 1;
    net.set(0, old);
    net.dead.insert(2);
    net.expect_after(AFTER, &["start standby-new"]);
}

#[test]
fn standbys_stand_down_in_reverse_order_and_only_for_healthy_instances() {
    let mut net = Net::new(&[&["standby-a"], &["standby-b"], &["one", "two"]]);
    net.dead.insert(2);
    let mut started = net.pass(AFTER + 6);
    started.sort();
    assert_eq!(started, ["start standby-a", "start standby-b"]);
    net.set(2, process("two", State::Unhealthy));
    net.reboot(2);
    net.expect_after(AFTER, &["stop standby-b"]);
    net.set(2, process("two", State::Healthy));
    net.expect_after(AFTER, &["stop standby-a"]);
}

#[test]
fn a_member_that_gossip_calls_alive_gets_three_times_as_long() {
    let mut net = Net::new(&[&["standby"], &["one"]]);
    net.step(0, Input::Alive(net.nodes.clone()));
    net.cut.insert((1, 0));
    net.expect_after(3 * AFTER, &["start standby"]);
}

#[test]
fn an_isolated_member_starts_nothing_and_listens_before_it_decides_again() {
    let mut net = Net::new(&[&["standby"], &["one"], &["two"]]);
    net.isolate(0);
    net.expect(4 * AFTER, &[]);
    net.cut.remove(&(1, 0));
    net.expect(2, &[]);
    net.cut.clear();
    net.expect(4 * AFTER, &[]);
}

#[test]
fn a_paused_member_reads_its_queued_notes_before_it_decides() {
    let mut net = Net::new(&[&["standby"], &["one"]]);
    net.dead.insert(0);
    net.expect(2 * AFTER, &[]);
    net.dead.clear();
    net.step(0, Input::Wake);
    net.expect(4 * AFTER, &[]);
}

#[test]
fn after_a_power_cut_one_standby_starts_when_the_members_have_listened() {
    let mut net = Net::new(&[&["standby-a"], &["standby-b"], &["one"]]);
    net.dead.extend(0..3);
    net.expect(600, &[]);
    net.reboot(1);
    net.reboot(0);
    net.expect(AFTER - 1, &[]);
    net.expect(7, &["start standby-a"]);
    net.expect(4 * AFTER, &[]);
}

#[test]
fn a_planned_restart_is_no_failure_unless_it_takes_too_long() {
    let mut net = Net::new(&[&["standby"], &["one"]]);
    let back_within = Duration::from_secs(60);
    net.step(1, Input::Restarting { back_within });
    net.expect(55, &[]);
    assert_eq!(net.state(0, 1), MemberState::Restarting);
    assert_eq!(net.routes(0), ["one"].into());
    net.reboot(1);
    net.expect(2 * AFTER, &[]);
    net.step(1, Input::Restarting { back_within });
    net.expect_after(60, &["start standby"]);
}

#[test]
fn a_shortfall_without_a_new_failure_must_last() {
    let mut net = Net::new(&[&["standby-a", "standby-b"], &[], &["one"]]);
    net.dead.insert(2);
    net.expect_after(AFTER, &["start standby-a"]);
    net.step(1, Input::Plan(net.plan(2, 2)));
    net.expect(AFTER - 5, &[]);
    net.set(1, process("two", State::Starting));
    net.expect(4 * AFTER, &[]);
    net.set(1, process("two", State::Stopping));
    net.expect(4 * AFTER, &[]);
    net.set(1, process("two", State::Restarting));
    net.expect_after(AFTER, &["start standby-b"]);
}

#[test]
fn the_newest_plan_of_any_member_says_how_many_are_wanted() {
    let mut net = Net::new(&[&["standby"], &["one"], &["two"]]);
    net.step(2, Input::Plan(net.plan(2, 1)));
    net.expect(1, &[]);
    net.dead.insert(2);
    net.expect(4 * AFTER, &[]);
    assert_eq!(net.sites[0].view().unwrap().services[0].wanted, 1);
}

#[test]
fn a_standby_stops_waiting_for_a_member_that_sees_no_shortfall() {
    let mut net = Net::new(&[&["standby-a"], &["standby-b"], &["one"]]);
    net.cut.insert((2, 1));
    net.expect_after(2 * AFTER, &["start standby-b"]);
}

#[test]
fn a_stopping_process_leaves_the_routes_of_all_members_at_once() {
    let mut net = Net::new(&[&["one"], &["two"]]);
    net.expect(1, &[]);
    net.set(1, process("two", State::Stopping));
    assert_eq!(
        [net.routes(0), net.routes(1)],
        [["one"].into(), ["one"].into()]
    );
}

#[test]
fn old_notes_and_those_of_other_nodes_are_ignored() {
    let mut net = Net::new(&[&["one"], &["two"]]);
    net.reboot(1);
    net.expect(10, &[]);
    let note = Note {
        processes: vec![process("other", State::Healthy)],
        ..Note::default()
    };
    let (member, current) = (net.nodes[1], net.generation);
    for (from, generation, counter, routed) in [
        (NodeId(99), current, 1_000, "two"),
        (member, current - 1, 1_000, "two"),
        (member, current, 0, "two"),
        (member, current, 1_000, "other"),
    ] {
        let header = Datagram {
            generation,
            counter,
            revision: counter,
            ..Datagram::default()
        };
        let bytes = note.split(&header).remove(0);
        net.step(0, Input::Note { from, bytes });
        let bytes = Bytes::from_static(b"\xff\xff");
        net.step(0, Input::Note { from, bytes });
        assert_eq!(net.routes(0), ["one", routed].into());
    }
}

#[test]
fn a_member_learns_of_its_removal_only_from_a_newer_plan_of_its_site() {
    for (site, index, is_removed) in [("", 2, true), ("", 0, false), ("other", 2, false)] {
        let mut net = Net::new(&[&["one"], &["two"]]);
        let mut plan = Plan::clone(&net.plan(index, 2));
        (plan.site, plan.members) = (site.to_owned(), plan.members[..1].to_vec());
        net.boot(0, Arc::new(plan));
        net.pass(3);
        let knows = |net: &Net| {
            net.sites[1]
                .volumes()
                .is_removed(net.sites[1].plan().unwrap())
        };
        assert_eq!(knows(&net), is_removed, "{site} {index}");
        net.step(1, Input::Plan(net.plan(3, 2)));
        assert!(!knows(&net));
    }
}

#[test]
fn a_large_note_is_assembled_from_parts_of_different_rounds() {
    let mut net = Net::new(&[&[], &[]]);
    let tasks = (0..200).map(|number| process(&format!("task-{number}"), State::Healthy));
    let note = Note {
        processes: tasks.collect(),
        ..Note::default()
    };
    let (from, generation) = (net.nodes[1], net.generation + 1);
    let round = |counter| {
        note.split(&Datagram {
            generation,
            counter,
            revision: 1,
            ..Datagram::default()
        })
    };
    for bytes in round(1).into_iter().skip(1).rev() {
        net.step(0, Input::Note { from, bytes });
    }
    assert_eq!(net.routes(0).len(), 0);
    let bytes = round(2).remove(0);
    net.step(0, Input::Note { from, bytes });
    assert_eq!(net.routes(0).len(), 200);
}

#[test]
fn a_note_beyond_the_limit_leaves_out_processes() {
    let note = Note {
        processes: vec![process(&"x".repeat(200), State::Healthy); 1_000],
        ..Note::default()
    };
    let parts = note.split(&Datagram::default());
    assert!((limits::PARTS - 2..=limits::PARTS).contains(&parts.len()));
}

#[test]
fn a_job_mark_counts_once_it_is_at_most_thirty_seconds_ahead() {
    let mut net = Net::new(&[&[], &[], &[]]);
    let delays = net.sites.iter().map(|site| site.job_delay("report"));
    assert!(delays.eq([0, 10, 20].map(Duration::from_secs)));
    let taken = (net.now + Duration::from_secs(100)).as_nanos() as i64;
    let job = "report".to_owned();
    net.locals[0].marks.push(Mark { job, taken });
    net.dead.insert(2);
    net.step(0, Input::Local(net.locals[0].clone()));
    net.expect_after(70, &["1 stores report"]);
    let known = net.sites.iter().map(|site| site.job_taken("report"));
    assert!(known.eq([None, Some(Timestamp::from_nanos(taken)), None]));
}

#[test]
fn a_site_without_work_sends_nothing_and_does_not_count_that_silence() {
    let mut net = Net::new(&[&[], &[]]);
    let mut empty = Plan::clone(&net.plan(2, 0));
    (empty.services, empty.jobs) = (Vec::new(), Vec::new());
    (0..2).for_each(|at| net.step(at, Input::Plan(Arc::new(empty.clone()))));
    net.datagrams = 0;
    net.expect(4 * AFTER, &[]);
    assert_eq!(net.datagrams, 0);
    net.isolate(1);
    net.step(0, Input::Plan(net.plan(3, 0)));
    assert_eq!(net.state(0, 1), MemberState::Silent);
}

#[test]
fn a_vacancy_that_a_silent_member_hides_waits_for_its_own_delay() {
    let mut net = Net::new(&[&["standby-a", "one"], &["two"], &[]]);
    net.set(2, process("surplus", State::Healthy));
    net.expect(1, &[]);
    net.dead.insert(2);
    net.expect(AFTER - 5, &[]);
    net.set(1, process("two", State::Restarting));
    net.expect_after(AFTER - limits::SILENCE.as_secs(), &["start standby-a"]);
}

#[test]
fn every_member_routes_to_the_address_that_a_member_reports() {
    let mut net = Net::new(&[&["till"], &["standby"]]);
    let mut plan = Plan::clone(&net.plan(2, 1));
    plan.members[0].host = "planned".to_owned();
    (0..2).for_each(|at| net.step(at, Input::Plan(Arc::new(plan.clone()))));
    for (reported, expected) in [("moved", "moved"), ("", "planned")] {
        net.locals[0].host = reported.to_owned();
        net.reboot(0);
        net.expect(5, &[]);
        for view in net.sites.iter().map(|site| site.view().unwrap()) {
            let routed = view.services[0].processes.iter().find(|one| one.is_routed);
            assert_eq!(routed.unwrap().host, expected);
            assert_eq!(view.plan.members[0].host, expected);
        }
    }
}

#[test]
fn a_crash_loop_is_covered_from_another_member_until_the_instance_is_stable() {
    let mut net = Net::new(&[&["standby-a", "one"], &["standby-b"], &[]]);
    assert!(net.crash(0, "one", 2, 5).is_empty());
    net.expect(4 * AFTER, &[]);
    assert_eq!(net.crash(0, "one", 20, AFTER + 5), ["start standby-b"]);
    net.expect_after(2 * AFTER - 4, &["stop standby-b"]);
}

#[test]
fn failed_checks_start_each_standby_once_unless_the_service_has_local_data() {
    let mut net = Net::new(&[&["standby-a"], &["standby-b"], &["one"]]);
    let fail = |net: &mut Net, at: usize, task: &str| {
        net.locals[at].failing_checks.push(task.to_owned());
        net.set(at, process(task, State::Unhealthy));
    };
    let mut bound = Plan::clone(&net.plan(2, 1));
    bound.services[0].is_movable = false;
    net.step(2, Input::Plan(Arc::new(bound)));
    fail(&mut net, 2, "one");
    net.expect(4 * AFTER, &[]);
    net.step(2, Input::Plan(net.plan(3, 1)));
    net.expect_after(AFTER, &["start standby-a"]);
    fail(&mut net, 0, "standby-a");
    net.expect(AFTER + 4, &["start standby-b"]);
    fail(&mut net, 1, "standby-b");
    net.expect(20 * AFTER, &[]);
}

#[test]
fn a_standby_stays_after_its_third_takeover_for_an_instance_that_fails_slowly() {
    let mut net = Net::new(&[&["standby"], &["one"]]);
    let mut requests = Vec::new();
    for state in [State::Restarting, State::Healthy].repeat(8) {
        net.set(1, process("one", state));
        requests.extend(net.pass(4 * AFTER));
    }
    assert_eq!(requests, ["start standby", "stop standby"].repeat(3)[..5]);
    net.expect(limits::FLAP_HOLD.as_secs(), &["stop standby"]);
}

#[test]
fn three_takeovers_in_one_outage_do_not_delay_the_stand_down() {
    let mut net = Net::new(&[&["standby-a", "standby-b", "standby-c"], &["a", "b", "c"]]);
    for task in ["a", "b", "c"] {
        net.set(1, process(task, State::Restarting));
        net.expect(2 * AFTER, &[&format!("start standby-{task}")]);
    }
    for task in ["a", "b", "c"] {
        net.set(1, process(task, State::Healthy));
    }
    let stops = ["stop standby-a", "stop standby-b", "stop standby-c"];
    let requests = BTreeSet::from_iter(net.pass(4 * AFTER));
    assert_eq!(Vec::from_iter(requests), stops);
}

#[test]
fn the_last_member_takes_over_once_masters_allow_it_and_again_after_a_reboot() {
    let mut net = Net::new(&[&["standby"], &["one"], &[]]);
    net.dead.extend([1, 2]);
    net.expect(4 * AFTER, &[]);
    let mut plan = Plan::clone(&net.plan(2, 1));
    plan.services[0].minority_may_start = true;
    net.step(0, Input::Plan(Arc::new(plan)));
    net.expect(6, &["start standby"]);
    net.locals[0].processes = vec![process("standby", State::Idle)];
    net.reboot(0);
    net.expect_after(AFTER, &["start standby"]);
}

#[test]
fn the_successor_of_a_failed_instance_gets_no_new_grace_period_on_the_same_member() {
    let mut net = Net::new(&[&["standby"], &["one"]]);
    net.locals[1].failing_checks.push("one".to_owned());
    net.set(1, process("one", State::Unhealthy));
    net.set(1, process("one", State::Stopping));
    net.locals[1].processes.clear();
    net.set(1, process("two", State::Unhealthy));
    net.expect_after(AFTER, &["start standby"]);
}
