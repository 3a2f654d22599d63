//! The format level: when it rises, what it keeps out, and what happens to unreadable commands.

use shoal_builtin::JobsCommand;
use shoal_ledger::snapshot::{ChunkSeen, look_at};
use shoal_ledger::{Entry, Header, Module, ModuleNumber, SnapshotError};
use shoal_master::format::Format;
use shoal_master::{CharterCommand, State, incarnation};
use shoal_quorum::{EntryKind, LogEntry, Recovered};

use super::*;

const OLD: &str = "0.1.0";
const NEW: &str = env!("CARGO_PKG_VERSION");
const NEWEST: FormatLevel = FormatLevel::NEWEST;

impl Cluster {
    /// Three masters at level 1 that are all upgraded.
    fn unfinalized() -> Cluster {
        Cluster::upgraded_from(OLD)
    }

    /// Three masters that are all upgraded, at the level of the given version.
    pub(super) fn upgraded_from(version: &str) -> Cluster {
        let mut cluster = Cluster::with_version(3, &Tuning::default(), version);
        cluster.run(Duration::from_secs(5));
        for id in 1..=3 {
            cluster.gossip(RaftId(id), NEW, Generation(1), MemberStatus::Alive);
        }
        assert_eq!(cluster.levels(), [FormatLevel::of_version(version); 3]);
        cluster
    }

    fn gossip(&mut self, id: RaftId, version: &str, generation: Generation, status: MemberStatus) {
        let member = Member {
            id: NodeId(u128::from(id.0)),
            generation,
            name: Some(Name::new(&format!("m{id}")).unwrap()),
            gossip: "127.0.0.1:7946".parse().unwrap(),
            status,
            tags: tags(id.0, version),
        };
        for on in self.masters.keys().copied().collect::<Vec<_>>() {
            self.step(on, Input::Member(MemberEvent::Updated(member.clone())));
        }
    }

    fn levels(&self) -> Vec<FormatLevel> {
        self.masters
            .values()
            .map(|master| master.state().level())
            .collect()
    }

    fn follower(&self) -> RaftId {
        RaftId(self.leader().0 % 3 + 1)
    }

    fn finalize(&mut self) -> Result<(), String> {
        match self.ask(self.leader(), Request::FinalizeUpgrade) {
            Answer::Done => Ok(()),
            Answer::Refused(refused) => Err(refused.to_string()),
            other => panic!("unexpected answer {other:?}"),
        }
    }

    fn add_master(&mut self, id: RaftId, version: &str) {
        let master = Master::new(config(id.0), self.now, Recovered::default()).unwrap();
        self.masters.insert(id, master);
        self.gossip(id, version, Generation(1), MemberStatus::Alive);
        self.run(Duration::from_secs(5));
    }

    /// Forwards a command to the leader as a client without a ledger; returns the leader's outputs.
    fn forward(&mut self, (module, body): (ModuleNumber, Bytes)) -> Vec<Output> {
        self.next += 1;
        let node = NodeId(99);
        let request = RequestId {
            node,
            generation: Generation(1),
            counter: self.next,
        };
        let commands = vec![Forwarded {
            request,
            principal: None,
            module,
            body,
        }];
        let message = PeerMessage::Ledger(LedgerMessage::Forward {
            lowest: 1,
            commands,
        });
        let leader = self.leader();
        let leader = self.masters.get_mut(&leader).unwrap();
        leader.step(
            self.now,
            Input::Peer {
                from: RaftId(99),
                node,
                message,
            },
        );
        std::iter::from_fn(|| leader.poll_output()).collect()
    }
}

/// The header versions of the commands that these outputs append to the log.
fn header_versions(outputs: &[Output]) -> Vec<u16> {
    let mut versions = Vec::new();
    for output in outputs {
        if let Output::Persist { batch, .. } = output {
            for entry in &batch.entries {
                let commands = Entry::decode(&entry.data).unwrap().commands;
                versions.extend(commands.iter().map(|command| command.header.version));
            }
        }
    }
    versions
}

fn has_level_section(state: &State) -> bool {
    state.write().iter().enumerate().any(|(position, chunk)| {
        matches!(look_at(position, chunk), Ok(ChunkSeen::Rows { section, .. }) if section.module == Format::NUMBER)
    })
}

fn tick() -> (ModuleNumber, Bytes) {
    LedgerCommand::Jobs(JobsCommand::Tick).encode()
}

fn raise() -> (ModuleNumber, Bytes) {
    LedgerCommand::LevelRaised(NEWEST).encode()
}

fn unknown() -> (ModuleNumber, Bytes) {
    (tick().0, Bytes::from_static(&[120]))
}

fn with_trailing_byte((module, body): (ModuleNumber, Bytes)) -> (ModuleNumber, Bytes) {
    (module, [&body[..], &[0]].concat().into())
}

/// The disk of a single master that has committed these commands, each with its header version.
fn log_of(commands: Vec<(u16, (ModuleNumber, Bytes))>) -> Recovered {
    let mut log = shoal_quorum::found(&[RaftId(1)]);
    for (version, (module, body)) in commands {
        let request = RequestId {
            node: NodeId(1),
            generation: Generation(1),
            counter: 0,
        };
        let header = Header {
            version,
            time: Instant::ZERO,
            wall: Timestamp::default(),
            principal: None,
            request,
            lowest: 0,
        };
        let commands = vec![shoal_ledger::Command {
            header,
            module,
            body,
        }];
        log.hard_state.commit.0 += 1;
        log.entries.push(LogEntry {
            index: log.hard_state.commit,
            term: log.hard_state.term,
            kind: EntryKind::Data,
            data: Entry { commands }.encode().unwrap(),
        });
    }
    log
}

/// Starts a master on a disk; returns it and what it reports about the level and about stopping.
fn start_on(log: Recovered) -> (Master, Vec<&'static str>) {
    let mut master = Master::new(config(1), Instant::ZERO, log).unwrap();
    let reports = std::iter::from_fn(|| master.poll_output()).filter_map(|output| match output {
        Output::CommandSkipped { .. } => Some("skipped"),
        Output::LevelRaised(_) => Some("raised"),
        Output::TooOld { .. } => Some("too old"),
        Output::Halt { .. } => Some("halted"),
        _ => None,
    });
    let reports = reports.collect();
    (master, reports)
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    for count in [1, 3] {
        let mut cluster = Cluster::new(count);
        cluster.run(Duration::from_secs(5));
        assert_eq!(cluster.levels(), vec![FormatLevel::NEWEST; count as usize]);
    }
}

#[test]
fn a_new_cluster_starts_at_its_founders_lowest_level_and_can_be_finalized() {
    for (version, level) in [
        (OLD, FormatLevel::FIRST),
        ("0.2.0", FormatLevel(2)),
        ("0.3.0", FormatLevel(3)),
    ] {
        let mut cluster = Cluster::with_version(3, &Tuning::default(), version);
        cluster.run(Duration::from_secs(5));
        assert_eq!(cluster.levels(), [level; 3]);
        let refusal = cluster.finalize().unwrap_err();
        let why = format!("supports only format level {level}");
        assert!(refusal.contains(&why), "{refusal}");

        for id in 1..=3 {
            cluster.gossip(RaftId(id), NEW, Generation(1), MemberStatus::Alive);
        }
        assert_eq!(cluster.finalize(), Ok(()));
        cluster.run(Duration::from_secs(1));
        assert_eq!(cluster.levels(), [NEWEST; 3]);
    }
}

#[test]
fn level_1_writes_nothing_that_the_first_release_cannot_read() {
    let mut cluster = Cluster::unfinalized();
    cluster.run(Duration::from_secs(30));
    assert!(!has_level_section(cluster.masters[&RaftId(1)].state()));
    assert_eq!(header_versions(&cluster.forward(tick())), [1]);
}

#[test]
fn finalizing_raises_every_replica_and_can_be_repeated() {
    let mut cluster = Cluster::unfinalized();
    assert_eq!(cluster.finalize(), Ok(()));
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.levels(), [NEWEST; 3]);
    assert_eq!(cluster.finalize(), Ok(()));

    let state = cluster.masters[&RaftId(1)].state();
    assert!(has_level_section(state));
    let read = State::read(&state.write(), Bugs::NONE).unwrap();
    assert_eq!((read.level(), read.hash()), (NEWEST, state.hash()));
    assert_eq!(header_versions(&cluster.forward(tick())), [NEWEST.0]);
}

#[test]
fn the_entry_that_raises_the_level_stops_the_first_release() {
    let mut cluster = Cluster::unfinalized();
    assert_eq!(header_versions(&cluster.forward(raise())), [NEWEST.0]);
}

#[test]
fn a_master_that_may_run_an_old_binary_blocks_finalizing() {
    // In each case the ledger still has the row that the new binary wrote.
    for (version, generation, status, why) in [
        (OLD, 2, MemberStatus::Alive, "supports only format level 1"),
        (NEW, 2, MemberStatus::Alive, "has not reported its version"),
        (NEW, 1, MemberStatus::Left, "is unreachable"),
    ] {
        let mut cluster = Cluster::unfinalized();
        let follower = cluster.follower();
        cluster.gossip(follower, version, Generation(generation), status);
        let refusal = cluster.finalize().unwrap_err();
        assert!(
            refusal.contains(&format!("master m{follower} {why}")),
            "{refusal}"
        );
        assert!(header_versions(&cluster.forward(raise())).is_empty());
        assert_eq!(cluster.levels(), [FormatLevel::FIRST; 3]);
    }
}

#[test]
fn a_silent_master_blocks_finalizing_before_gossip_notices() {
    let mut cluster = Cluster::unfinalized();
    cluster.masters.remove(&cluster.follower());
    cluster.run(Duration::from_secs(3));
    assert!(cluster.finalize().unwrap_err().contains("is unreachable"));
}

#[test]
fn an_old_learner_blocks_finalizing() {
    let mut cluster = Cluster::unfinalized();
    cluster.add_master(RaftId(4), OLD);
    let refusal = cluster.finalize().unwrap_err();
    assert!(refusal.contains("master m4 supports only"), "{refusal}");
}

#[test]
fn an_old_master_is_not_admitted_after_finalizing() {
    let mut cluster = Cluster::unfinalized();
    cluster.finalize().unwrap();
    let learners = |cluster: &Cluster| {
        cluster.masters[&RaftId(1)]
            .leadership()
            .membership
            .learners
            .clone()
    };
    cluster.add_master(RaftId(4), OLD);
    assert_eq!(learners(&cluster), []);
    cluster.add_master(RaftId(4), NEW);
    assert_eq!(learners(&cluster), [RaftId(4)]);
    assert_eq!(cluster.levels(), [NEWEST; 4]);
}

#[test]
fn the_leader_refuses_a_command_that_it_cannot_decode() {
    let mut cluster = Cluster::unfinalized();
    for command in [unknown(), with_trailing_byte(tick())] {
        let outputs = cluster.forward(command);
        assert!(
            matches!(
                outputs[..],
                [Output::Send {
                    message: PeerMessage::Ledger(LedgerMessage::Refused { .. }),
                    ..
                }]
            ),
            "{outputs:?}"
        );
    }
    assert_eq!(
        cluster.masters[&cluster.leader()]
            .stats()
            .undecodable_refused,
        2
    );
}

#[test]
fn level_1_skips_and_counts_an_undecodable_command() {
    // Release 0.1 cannot decode the third command either, and ignores the trailing byte of the second.
    let log = log_of(vec![
        (1, unknown()),
        (1, with_trailing_byte(tick())),
        (1, raise()),
    ]);
    let (master, reports) = start_on(log);
    assert_eq!(reports, ["skipped", "skipped"]);
    assert_eq!(master.stats().undecodable_committed, 2);
    assert_eq!(master.state().level(), FormatLevel::FIRST);
}

#[test]
fn level_2_stops_at_an_undecodable_command() {
    for command in [unknown(), with_trailing_byte(tick())] {
        let raise = LedgerCommand::LevelRaised(FormatLevel(2)).encode();
        let log = log_of(vec![(2, raise), (2, command), (2, tick())]);
        assert!(incarnation::replay(&log, RaftId(1)).is_err());
        let (master, reports) = start_on(log);
        assert_eq!(reports, ["raised", "too old"]);
        assert_eq!(master.stats().entries, 2);
    }
}

#[test]
fn a_newer_entry_is_told_apart_from_a_damaged_one() {
    let newer = log_of(vec![(FormatLevel::NEWEST.0 + 1, tick())]);
    assert_eq!(start_on(newer).1, ["too old"]);
    let mut damaged = log_of(vec![(1, tick())]);
    damaged.entries.last_mut().unwrap().data.truncate(7);
    assert_eq!(start_on(damaged).1, ["halted"]);
}

#[test]
fn a_snapshot_of_a_newer_level_needs_a_newer_build() {
    let mut writer = shoal_ledger::Writer::new();
    let section = shoal_ledger::SectionId {
        module: Format::NUMBER,
        table: shoal_ledger::TableNumber(1),
    };
    writer.begin(section, FormatLevel::NEWEST.0 + 1);
    let chunks = writer.finish(shoal_ledger::StateHash::EMPTY);
    let error = State::read(&chunks, Bugs::NONE).unwrap_err();
    assert!(matches!(error, SnapshotError::Newer { .. }), "{error}");

    let mut log = shoal_quorum::found(&[RaftId(1)]);
    log.snapshot.as_mut().unwrap().chunks = chunks;
    assert_eq!(start_on(log).1, ["too old"]);
}

#[test]
fn a_restored_ledger_stays_at_level_1() {
    let founded = LedgerCommand::Charter(CharterCommand::Founded { cluster: CLUSTER });
    let mut log = log_of(vec![(1, founded.encode()), (1, tick())]);
    let restore = incarnation::entry(Incarnation(5), None, Timestamp::default());
    assert_eq!(
        Entry::decode(&restore).unwrap().commands[0].header.version,
        1
    );
    log.entries.last_mut().unwrap().data = restore;

    let mut cluster = Cluster::new(0);
    cluster.masters.insert(RaftId(1), start_on(log).0);
    cluster.run(Duration::from_secs(5));
    assert_eq!(
        cluster.masters[&cluster.leader()].state().incarnation(),
        Incarnation(5)
    );
    assert_eq!(cluster.levels(), [FormatLevel::FIRST]);
}

#[test]
fn agents_wait_until_the_cluster_is_bootstrapped() {
    let mut cluster = Cluster::new(3);
    // Without gossip, the leader waits for the versions of the other masters.
    let ids = [1, 2, 3].map(RaftId);
    for id in ids {
        let master = Master::new(config(id.0), cluster.now, shoal_quorum::found(&ids));
        cluster.masters.insert(id, master.unwrap());
    }
    while !cluster.masters.values().any(|it| it.leadership().leading) {
        cluster.run(Duration::from_millis(50));
    }
    cluster.run(Duration::from_millis(300));
    let leader = cluster.leader();
    let early = cluster.agent(leader, 100);
    assert_eq!(cluster.masters[&leader].state().charter.identity(), None);
    let refusal = MasterMessage::Refused(shoal_api::session::SessionRefusal::Unavailable);
    assert_eq!(cluster.to_agents, [(leader, early, refusal)]);

    cluster.run(Duration::from_secs(60));
    cluster.agent(leader, 100);
    let state = cluster.masters[&leader].state();
    let (agent, row) = state.offers.agents().next().unwrap();
    assert_eq!(agent.origin, state.origin());
    assert_eq!(row.incarnation, Incarnation(1));
}

#[test]
fn a_task_that_its_agent_cannot_decode_is_rejected_with_or_without_operations() {
    for has_steps in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.run(Duration::from_secs(5));
        // Its agent runs release 0.1.
        let fixture = Fixture::new(&mut cluster, RaftId(1));
        let (agent, mut spec) = (AgentName::Id(fixture.agent), spec("t1"));
        Arc::make_mut(&mut spec).demands = vec![task::Demand::Terminal(Default::default())].into();
        let launch = Launch::Task { agent, spec };
        let (offers, filters) = (vec![Ok(fixture.offer.id)], Filters::default());
        let call = match has_steps {
            true => Call::Operate {
                offers,
                steps: vec![operation::Step::Launch(Box::new(launch))],
                filters,
            },
            false => Call::Accept {
                offers,
                launches: vec![launch],
                filters,
            },
        };
        cluster.ask(fixture.on, fixture.call(call));
        let is_rejected = cluster.notices.iter().any(|(.., notice)| {
            matches!(notice, Notice::Update(it) if it.state == TaskState::Error && it.message.contains("finalize"))
        });
        let tasks = cluster.masters[&fixture.on].state().offers.tasks().count();
        assert_eq!((is_rejected, tasks), (true, 0), "has_steps: {has_steps}");
    }
}
