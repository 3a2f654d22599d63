//! The language of the transcripts: one command is one input, or one thing that happens to the disk.

mod print;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_agent::{
    Agent, BootId, Config, ConnectionId, End, ExecutorCall, ExecutorRequest, Failure, Input,
    KeeperEvent, KeeperTask, Output, Process, Record, Recovered, RequestNumber, Share, Ticket, Use,
};
use shoal_api::check::{Check, CheckKind, Found, HealthCheck, Pace, Probe};
use shoal_api::container::{Hook, Setting};
use shoal_api::dependencies::{Dependencies, Edge};
use shoal_api::executor::{ExecutorUpdate, Group, Host, Told, Words as FrameworkMessage};
use shoal_api::lifecycle::Lifecycle;
use shoal_api::local::Coming;
use shoal_api::network::Joined;
use shoal_api::policy::{Attempts, Finished, Offline, RestartPolicy, Restarts};
use shoal_api::service::Backoff;
use shoal_api::session::{FilePiece, FileRead, MasterMessage, SessionRefusal, Tunnel};
use shoal_api::task::{Assignment, Command, Demand, Exit, Uri};
use shoal_api::{
    AgentId, AgentInfo, Amount, ClusterId, Epoch, ExecutorId, Fence, FrameworkId, Generation,
    HostPort, Image, Incarnation, Index, Instant, LaunchIndex, Name, NodeId, Origin, Resource,
    Resources, Role, Room, TaskId, TaskKey, TaskSpec, TaskState, Terms, Timestamp, UpdateId,
};

pub struct Script {
    agent: Option<Agent>,
    now: Instant,
    generation: u64,
    /// The synced records. `writing` has the pending ones.
    disk: Vec<Record>,
    writing: Vec<(Ticket, Record)>,
}

/// The words of a command after its name: `name=value` pairs and the rest.
struct Words<'a> {
    named: BTreeMap<&'a str, &'a str>,
    plain: Vec<&'a str>,
}

impl<'a> Words<'a> {
    fn of(text: &[&'a str]) -> Words<'a> {
        let (mut named, mut plain) = (BTreeMap::new(), Vec::new());
        for word in text {
            match word.split_once('=') {
                Some((name, value)) if !word.contains('@') => {
                    named.insert(name, value);
                }
                Some(_) | None => plain.push(*word),
            }
        }
        Words { named, plain }
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        self.named.get(name).copied()
    }

    fn connection(&self) -> ConnectionId {
        ConnectionId(self.plain[0].parse().unwrap())
    }

    fn fence(&self) -> Fence {
        fence(self.get("fence").expect("fence=EPOCH.INDEX"))
    }

    fn duration(&self, name: &str) -> Option<Duration> {
        self.get(name).map(duration)
    }
}

impl Script {
    pub fn new() -> Script {
        Script {
            agent: None,
            now: Instant::ZERO,
            generation: 0,
            disk: Vec::new(),
            writing: Vec::new(),
        }
    }

    pub fn run(&mut self, line: &str, transcript: &mut String) {
        let all: Vec<&str> = line.split_ascii_whitespace().collect();
        let (command, words) = (all[0], Words::of(&all[1..]));
        match command {
            "start" => self.start(&words, transcript),
            "image" => {
                self.disk = self.agent.as_ref().unwrap().image();
                transcript.push_str(&format!("{} records\n", self.disk.len()));
            }
            "next" => {
                let next = self.agent.as_ref().unwrap().next_deadline();
                let text =
                    next.map_or("never".to_owned(), |at| format!("{:?}", at.since(self.now)));
                transcript.push_str(&format!("next in {text}\n"));
            }
            "wait" => {
                self.now = self.now + duration(words.plain[0]);
                self.step(Input::Wake, transcript);
            }
            "written" => {
                let last = self.writing.last().map(|(ticket, _)| *ticket);
                self.disk
                    .extend(self.writing.drain(..).map(|(_, record)| record));
                if let Some(ticket) = last {
                    self.step(Input::Checkpointed { ticket }, transcript);
                }
            }
            "count" => {
                transcript.push_str(&format!("{:?}\n", self.agent.as_ref().unwrap().counters()))
            }
            _ => self.step(input(command, &words), transcript),
        }
    }

    fn start(&mut self, words: &Words<'_>, transcript: &mut String) {
        self.generation += 1;
        self.writing.clear();
        self.now = Instant::ZERO;
        let boot = words.get("boot").map_or(1, |boot| boot.parse().unwrap());
        let resources = words.get("resources").unwrap_or("cpus:4;mem:1024");
        let config = Config {
            info: AgentInfo {
                node: NodeId(5),
                name: Name::new("n5").unwrap(),
                http: HostPort::new("n5", 5051),
                resources: Resources::parse(resources).unwrap(),
                attributes: Vec::new(),
                version: Arc::from("0.1.0"),
            },
            generation: Generation(self.generation),
            boot: BootId(boot),
            lends: words
                .get("lends")
                .and_then(|part| Share::new(part.parse().unwrap())),
            bugs: shoal_api::Bugs::NONE,
            calendar: |_, _, _| Coming::default(),
            seed: self.generation,
        };
        let records = self.disk.clone();
        self.agent = Some(Agent::new(self.now, config, &Recovered { records }));
        self.step(
            Input::Calendar(Timestamp::from_nanos(1_000_000_000)),
            transcript,
        );
    }

    fn step(&mut self, input: Input, transcript: &mut String) {
        let agent = self.agent.as_mut().expect("start first");
        agent.step(self.now, input);
        while let Some(output) = agent.poll_output() {
            transcript.push_str(&print::output(&output));
            transcript.push('\n');
            if let Output::Checkpoint { ticket, record } = output {
                let bytes = record.encode();
                assert_eq!(Record::decode(&bytes).as_ref(), Ok(&record));
                self.writing.push((ticket, record));
            }
        }
    }
}

fn used(words: &Words<'_>) -> Input {
    let (task, user) = (key(words.plain[0]), words.duration("user").unwrap());
    let used = Box::new(shoal_api::usage::Used {
        user,
        ..Default::default()
    });
    Input::Used { task, used }
}

fn input(command: &str, words: &Words<'_>) -> Input {
    match command {
        "masters" => {
            let masters = words.plain.iter().map(|host| HostPort::new(host, 7947));
            Input::Masters(masters.collect())
        }
        "connected" => Input::Connected {
            connection: words.connection(),
        },
        "disconnected" => Input::Disconnected {
            connection: words.connection(),
            why: Arc::from("it broke"),
        },
        "lost" => Input::Keeper(KeeperEvent::Lost),
        "listed" => {
            let tasks = words.plain.iter().map(|word| keeper_task(word));
            Input::Keeper(KeeperEvent::Listed(tasks.collect()))
        }
        "process" => Input::Keeper(KeeperEvent::Task(keeper_task(words.plain[0]))),
        "found" => found(words),
        "measured" => Input::Measured(words.plain.iter().map(|word| measured(word)).collect()),
        "exceeded" => Input::DiskExceeded {
            task: key(words.plain[0]),
            quota: Amount(1000 * words.plain[1].parse::<i64>().unwrap()),
            why: Arc::from("Disk usage (9MB) exceeds quota (8MB)"),
        },
        "listens" => Input::PortTaken {
            task: key(words.plain[0]),
            port: words.plain[1].parse().unwrap(),
            why: Arc::from("the port is not its own"),
        },
        "joined" => Input::Joined {
            task: key(words.plain[0]),
            networks: vec![Joined {
                name: Arc::from(words.plain[1]),
                addresses: vec![words.plain[2].parse().unwrap()],
                ports: Vec::new(),
                is_local: true,
            }],
        },
        "used" => used(words),
        "room" => room(words),
        "evicted" => Input::Evicted,
        "poweroff" => Input::MachineShutdown,
        "shutdown" => Input::Shutdown {
            restarting: words.duration("restarting"),
        },
        "subscribe" | "update" | "say" | "beat" => executor_call(command, words),
        "gone" => Input::ExecutorGone(RequestNumber(words.plain[0].parse().unwrap())),
        "file" => Input::FileRead {
            connection: words.connection(),
            request: words.plain[1].parse().unwrap(),
            piece: Ok(FilePiece {
                bytes: Bytes::from_static(b"abc"),
                offset: 0,
                size: 3,
                complete: true,
            }),
        },
        "post-started" => post_started(words),
        "pre-stopped" => pre_stopped(words),
        _ => Input::Message {
            connection: words.connection(),
            message: master_message(command, words),
        },
    }
}

fn room(words: &Words<'_>) -> Input {
    Input::Room(match words.plain[0] {
        "free" => Room::Free,
        "full" => Room::Full,
        "readonly" => Room::ReadOnly,
        other => panic!("no such room: {other}"),
    })
}

fn post_started(words: &Words<'_>) -> Input {
    let since = Timestamp::from_nanos(words.duration("since").unwrap().as_nanos() as i64);
    let result = words
        .plain
        .get(1)
        .map_or(Ok(()), |why| Err(Arc::from(*why)));
    Input::PostStarted(key(words.plain[0]), since, result)
}

fn post_start(words: &Words<'_>) -> Option<Demand> {
    let line = format!("sleep {}", words.duration("post-start")?.as_secs());
    Some(Demand::Container(vec![Setting::PostStart(Hook {
        command: Command::Shell(line.into()),
        user: None,
        working_dir: None,
        environment: Vec::new(),
    })]))
}

fn pre_stopped(words: &Words<'_>) -> Input {
    let task = key(words.plain[0]);
    Input::PreStopped { task }
}

fn lifecycle(words: &Words<'_>) -> Option<Demand> {
    let hook = words.duration("hook");
    Some(Demand::Lifecycle(Arc::new(Lifecycle {
        shutdown_delay: words.duration("delay")?,
        pre_stop: hook.map(|_| Command::Shell(Arc::from("true"))),
        pre_stop_timeout: hook.unwrap_or_default(),
        ..Lifecycle::default()
    })))
}

fn found(words: &Words<'_>) -> Input {
    let (kind, found) = match words.plain[1] {
        "good" => (CheckKind::Health(0), Found::Tcp(Some(true))),
        "bad" => (CheckKind::Health(0), Found::Tcp(Some(false))),
        "warned" => (CheckKind::Health(0), Found::Tcp(Some(true))),
        "skipped" => {
            let (task, kind) = (key(words.plain[0]), CheckKind::Health(0));
            return Input::NotProbed { task, kind };
        }
        "good2" => (CheckKind::Health(1), Found::Tcp(Some(true))),
        "bad2" => (CheckKind::Health(1), Found::Tcp(Some(false))),
        "late" => (CheckKind::State, Found::Command(None)),
        code => (CheckKind::State, Found::Command(code.parse().ok())),
    };
    Input::Probed {
        task: key(words.plain[0]),
        kind,
        found,
        why: Arc::from(match words.plain[1] {
            "warned" => "loopback only",
            _ if found.is_good() => "",
            _ => "no connection",
        }),
    }
}

/// `depends CONNECTION DEPENDENT DEPENDENCY`.
fn depends(words: &Words<'_>) -> MasterMessage {
    let edges = vec![Edge {
        dependent: words.plain[1].to_owned(),
        dependency: words.plain[2].to_owned(),
        is_start_enough: false,
    }];
    MasterMessage::Dependencies {
        fence: words.fence(),
        graph: prost::Message::encode_to_vec(&Dependencies { edges }).into(),
    }
}

fn master_message(command: &str, words: &Words<'_>) -> MasterMessage {
    let task = || key(words.plain[1]);
    match command {
        "welcome" => MasterMessage::Welcome {
            cluster: ClusterId(words.get("cluster").map_or(1, |c| c.parse().unwrap())),
            agent: AgentId {
                origin: Origin(1),
                number: 0,
            },
            fence: words.fence(),
        },
        "refused" => MasterMessage::Refused(match words.plain[1] {
            "unavailable" => SessionRefusal::Unavailable,
            "gone" => SessionRefusal::Gone(AgentId {
                origin: Origin(1),
                number: 0,
            }),
            "unfinalized" => SessionRefusal::NotFinalized,
            "down" => SessionRefusal::MachineDown,
            "shrunk" => SessionRefusal::ResourcesShrunk(Arc::from("cpus")),
            other => panic!("{other}"),
        }),
        "launch" => MasterMessage::Launch {
            fence: words.fence(),
            assignment: Arc::new(assignment(task(), words)),
        },
        "kill" => MasterMessage::Kill {
            fence: words.fence(),
            task: task(),
            grace: words.duration("grace"),
        },
        "kill-aloud" => MasterMessage::KillAloud {
            fence: words.fence(),
            task: task(),
            grace: words.duration("grace"),
        },
        "forget" => MasterMessage::Forget {
            fence: words.fence(),
            task: task(),
        },
        "durable" => MasterMessage::UpdateDurable {
            task: task(),
            sequence: words.plain[2].parse().unwrap(),
        },
        "words" => MasterMessage::Words(FrameworkMessage {
            framework: FrameworkId::new("f").unwrap(),
            executor: ExecutorId::new(words.plain[1]).unwrap(),
            data: Bytes::from_static(b"hello"),
        }),
        "depends" => depends(words),
        "ping" => MasterMessage::Ping,
        "move" => MasterMessage::Move {
            peer: HostPort::new(words.plain[1], 7947),
        },
        "tunnel" => MasterMessage::OpenTunnel(Tunnel {
            to: HostPort::new(words.plain[1], 7947),
            number: 7,
        }),
        "read" => MasterMessage::ReadFile(FileRead {
            request: 8,
            task: task(),
            file: Arc::from(words.plain[2]),
            offset: 0,
            length: u32::MAX,
        }),
        other => panic!("there is no command '{other}'"),
    }
}

/// `subscribe NUMBER EXECUTOR [known=TASK,TASK] [TASK:STATE:ID …]`, `update NUMBER EXECUTOR TASK:STATE:ID` or
/// `say NUMBER EXECUTOR`.
fn executor_call(command: &str, words: &Words<'_>) -> Input {
    let mut updates: Vec<ExecutorUpdate> = words.plain[2..].iter().map(|w| update(w)).collect();
    let known = words.get("known").unwrap_or_default().split(',');
    let call = match command {
        "subscribe" => ExecutorCall::Subscribe {
            tasks: known.filter_map(|task| TaskId::new(task).ok()).collect(),
            updates,
        },
        "update" => ExecutorCall::Update(updates.remove(0)),
        "beat" => ExecutorCall::Heartbeat,
        _ => ExecutorCall::Message(Bytes::from_static(b"hello")),
    };
    Input::Executor(ExecutorRequest {
        number: RequestNumber(words.plain[0].parse().unwrap()),
        framework: FrameworkId::new(words.get("framework").unwrap_or("f")).unwrap(),
        executor: ExecutorId::new(words.plain[1]).unwrap(),
        call,
    })
}

/// `TASK:STATE:ID`, where the state omits `TASK_`.
fn update(text: &str) -> ExecutorUpdate {
    let parts: Vec<&str> = text.split(':').collect();
    let named = |state: &TaskState| state.as_str() == format!("TASK_{}", parts[1]);
    ExecutorUpdate {
        task: TaskId::new(parts[0]).unwrap(),
        id: UpdateId(parts[2].parse().unwrap()),
        state: TaskState::ALL.into_iter().find(named).unwrap(),
        message: Arc::from(""),
        timestamp: None,
        told: Arc::new(Told {
            healthy: None,
            raw: Bytes::from_static(b"raw"),
        }),
    }
}

fn assignment(key: TaskKey, words: &Words<'_>) -> Assignment {
    let command = (words.get("command") != Some("none")).then(|| Command::Shell(Arc::from("true")));
    Assignment {
        agent: AgentId {
            origin: Origin(1),
            number: 0,
        },
        role: Role::any(),
        spec: Arc::new(TaskSpec {
            id: key.task.clone(),
            name: Arc::from(""),
            resources: resources(words),
            command,
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: words.duration("grace"),
            unsupported: words.get("unsupported").map(|why| Arc::new(why.to_owned())),
            raw: Bytes::new(),
            demands: demands(words).into(),
        }),
        framework_user: Arc::from(""),
        framework_name: Arc::from(""),
        key,
    }
}

/// `resources=…`, and `borrows=…`, which are revocable.
fn resources(words: &Words<'_>) -> Resources {
    let parse = |text| Resources::parse(text).unwrap();
    let borrowed = words.get("borrows").map(parse).unwrap_or_default();
    let standard = if borrowed.is_empty() { "cpus:1" } else { "" };
    let revocable = |_: &Resource| Terms {
        revocable: true,
        ..Terms::default()
    };
    let mut all = parse(words.get("resources").unwrap_or(standard));
    all.add(&borrowed.on_terms(revocable).unwrap()).unwrap();
    all
}

/// `TASK@LAUNCH:SECONDS:MB`, with its CPU time and memory.
fn measured(text: &str) -> (TaskKey, Use) {
    let parts: Vec<&str> = text.split(':').collect();
    let used = Use {
        cpu_time: Duration::from_secs(parts[1].parse().unwrap()),
        memory_bytes: parts[2].parse::<u64>().unwrap() << 20,
    };
    (key(parts[0]), used)
}

/// `health=FAILURES` of each check by comma, `check=yes`, `most=DURATION`.
fn demands(words: &Words<'_>) -> Vec<Demand> {
    let pace = |delay| Pace {
        delay: Duration::from_secs(delay),
        interval: Duration::from_secs(10),
        timeout: Duration::from_secs(20),
    };
    let health = words.get("health").into_iter();
    let health = health.flat_map(|all| all.split(',')).map(|failures| {
        Demand::HealthCheck(HealthCheck {
            probe: Probe::Tcp {
                to: "127.0.0.1:80".parse().unwrap(),
            },
            pace: pace(5),
            grace: Duration::from_secs(12),
            failures: failures.parse().unwrap(),
        })
    });
    let check = words.get("check").map(|_| {
        let command = Command::Shell(Arc::from("true"));
        Demand::Check(Check {
            probe: Probe::Command {
                command,
                environment: Vec::new(),
            },
            pace: pace(1),
        })
    });
    let most = words.duration("most").map(Demand::CompletionTime);
    let uris = words.get("uri").map(|value| {
        Demand::Uris(vec![Uri {
            value: Arc::from(value),
            file: Arc::from("file"),
            executable: false,
            extract: false,
        }])
    });
    let image = words.get("image").map(Image::named).map(Demand::Image);
    health
        .chain(check)
        .chain(most)
        .chain(lifecycle(words))
        .chain(post_start(words))
        .chain(uris)
        .chain(image)
        .chain(host(words))
        .chain(restart(words))
        .collect()
}

/// `offline=keep|restart`, with `finished=done` and `failures=N`; waits are 4 s, then twice as long.
fn restart(words: &Words<'_>) -> Option<Demand> {
    let restarts = Restarts {
        offline: match words.get("offline")? {
            "keep" => Offline::Keep,
            _ => Offline::Restart,
        },
        finished: words
            .get("finished")
            .map_or(Finished::Again, |_| Finished::Done),
        limit: words.get("failures").map(|failures| Attempts {
            failures: failures.parse().unwrap(),
            within: Duration::from_secs(600),
        }),
    };
    let backoff = Backoff {
        first: Duration::from_secs(4),
        factor: 2000,
        most: Duration::from_secs(60),
    };
    Some(Demand::Restart(Arc::new(RestartPolicy {
        restarts,
        backoff,
    })))
}

/// `host=EXECUTOR/LAUNCH`, and `group=FIRST/TASKS`.
fn host(words: &Words<'_>) -> Option<Demand> {
    let (executor, launch) = words.get("host")?.split_once('/').unwrap();
    let group = words.get("group").map(|group| {
        let (first, tasks) = group.split_once('/').unwrap();
        Group {
            first: LaunchIndex(first.parse().unwrap()),
            tasks: tasks.parse().unwrap(),
        }
    });
    Some(Demand::Host(Host {
        executor: ExecutorId::new(executor).unwrap(),
        launch: LaunchIndex(launch.parse().unwrap()),
        group,
    }))
}

/// `TASK@LAUNCH`, or `!EXECUTOR@LAUNCH`.
fn key(text: &str) -> TaskKey {
    let (task, launch) = text.split_once('@').unwrap();
    let agent = AgentId {
        origin: Origin(1),
        number: 0,
    };
    let framework = match task.split_once('-') {
        Some(("run", _)) => shoal_api::job::FRAMEWORK_ID,
        Some(("web" | "app.instance" | "db.instance", _)) => {
            shoal_api::framework::SERVICES_FRAMEWORK
        }
        Some(_) | None => "f",
    };
    TaskKey {
        framework: FrameworkId::new(framework).unwrap(),
        task: match task.strip_prefix('!') {
            Some(executor) => TaskId::of_executor(&ExecutorId::new(executor).unwrap(), agent),
            None => TaskId::new(task).unwrap(),
        },
        launch: LaunchIndex(launch.parse().unwrap()),
    }
}

/// `TASK@LAUNCH=running|code:N|signal:N|unknown|memory:MB|exec|setup`.
fn keeper_task(text: &str) -> KeeperTask {
    let (task, state) = text.split_once('=').unwrap();
    let at = Timestamp::from_nanos(5_000_000_000);
    let end = |end| Process::Ended { end, at };
    let (word, number) = state.split_once(':').unwrap_or((state, "0"));
    let number: u8 = number.parse().unwrap();
    let process = match word {
        "running" => Process::Running { since: at },
        "code" => end(End::Exit(Exit::Code(number))),
        "signal" => end(End::Exit(Exit::Signal(number))),
        "unknown" => end(End::Unknown),
        "memory" => {
            let bytes = u64::from(number) * 1024 * 1024;
            let (limit, used) = (bytes, bytes);
            end(End::OutOfMemory { limit, used })
        }
        "exec" => Process::NotStarted {
            failure: Failure::Exec(Arc::from("no such file")),
            at,
        },
        "setup" => Process::NotStarted {
            failure: Failure::Setup(Arc::from("no such user")),
            at,
        },
        other => panic!("{other}"),
    };
    KeeperTask {
        task: key(task),
        process,
    }
}

/// `[INCARNATION.]EPOCH.INDEX`.
fn fence(text: &str) -> Fence {
    let mut numbers: Vec<u64> = text.split('.').map(|n| n.parse().unwrap()).collect();
    if numbers.len() == 2 {
        numbers.insert(0, 1);
    }
    Fence {
        incarnation: Incarnation(numbers[0]),
        epoch: Epoch(numbers[1]),
        index: Index(numbers[2]),
    }
}

/// `5s` or `200ms`.
fn duration(text: &str) -> Duration {
    if let Some(millis) = text.strip_suffix("ms") {
        return Duration::from_millis(millis.parse().unwrap());
    }
    Duration::from_secs(text.strip_suffix('s').unwrap().parse().unwrap())
}
