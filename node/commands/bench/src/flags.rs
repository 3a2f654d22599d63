//! The flags of `shoal bench`, with their defaults.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use shoal_cli::flags::{quorum_size, seconds};

/// `shoal bench`.
#[derive(Args, Clone, Debug)]
#[command(arg_required_else_help = true)]
pub struct BenchFlags {
    /// List the benchmarks.
    #[arg(long)]
    pub list: bool,
    /// The benchmark to run.
    #[command(subcommand)]
    pub command: Option<BenchCommand>,
}

/// The measurements.
#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// Placements per second and memory with a million tasks on 5,000 simulated agents, through the HTTP API.
    Scale(ScaleFlags),
    /// Committed accepts per second, and the latency of a single accept, through the peer port.
    Ledger(LedgerFlags),
    /// Time from a framework's ACCEPT to its TASK_RUNNING.
    Launch(LaunchFlags),
    /// `/bin/true` tasks per second on one agent, compared with plain spawn and wait.
    Tasks(TasksFlags),
    /// Start latency and tasks per second of a lane, with and without masters.
    Lanes(LanesFlags),
    /// Start time of isolated tasks on one agent, compared with `runc run` and `docker run`.
    Starts(StartsFlags),
    /// An agent's memory with many tasks, and its recovery time after a SIGKILL.
    Agent(AgentFlags),
    /// Leaks after many tasks: file descriptors, memory, cgroups, mounts, networks, sandboxes.
    Cycles(CyclesFlags),
    /// Time from the leader's SIGKILL, and from its SIGSTOP, to the next committed accept.
    Failover(FailoverFlags),
    /// Spurious elections while every core is busy.
    Elections(ElectionsFlags),
    /// Memory, CPU and disk writes of an idle cluster.
    Idle(IdleFlags),
    /// CPU, memory, disk writes and uplink traffic of a small site, idle and with a crashing container.
    Footprint(FootprintFlags),
    /// Start delay of due jobs among many, and the load on the leader.
    Jobs(JobsFlags),
    /// A full allocator cycle, also with a tenth and five times the agents, and after one change.
    Allocator(AllocatorFlags),
    /// A master's memory per agent and per task.
    Memory(MemoryFlags),
    /// Commit rate while clients poll `/state` of a large cluster.
    Polling(PollingFlags),
    /// Latency of delivering one event to many frameworks.
    Streams(StreamsFlags),
    /// Time from a service's PUT to TASK_RUNNING, to scale up, and to evaluate all services.
    Services(ServicesFlags),
    /// Requests per second through a published port, beside haproxy.
    Publish(PublishFlags),
    /// Writes, reads, memory and failover of the ZooKeeper port, beside three ZooKeeper servers.
    Zookeeper(ZookeeperFlags),
    /// Minimum available instances during a rolling update with leader failures.
    Restarts(RestartsFlags),
    /// Recovery of a service from lost machines and briefly disconnected agents.
    Losses(LossesFlags),
    /// Start delay and duplicate runs of a job that is due when the leader fails.
    Takeovers(TakeoversFlags),
    /// Time after a leader failure until many agents have reconnected and a task is placed.
    Sessions(SessionsFlags),
    /// Decoding ACCEPT and encoding OFFERS and UPDATE, in JSON and protobuf.
    Wire(WireFlags),
    /// `/state`, `/state-summary`, `/tasks` and the metrics of a ledger with many tasks.
    Listings(ListingsFlags),
    /// Time and size of the requests of the console's views, on a large cluster.
    Console(ConsoleFlags),
    /// Time until the agents of many sites have reconnected over TLS.
    Sites(SitesFlags),
    /// Time of `GET /v2/apps` with many apps, and with a tenth of them.
    Apps(AppsFlags),
    /// A node's memory and restart time after many finished tasks.
    History(HistoryFlags),
}

/// Where a measurement's own cluster lives.
#[derive(Args, Clone, Debug)]
pub struct ClusterFlags {
    /// The nodes' data directory; a temporary directory by default.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The API address of the first master; the other ports follow it.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:15050")]
    pub http: SocketAddr,
    /// The agents' isolators, such as `posix` for plain processes; the usual ones by default.
    #[arg(long, value_name = "ISOLATOR", value_delimiter = ',')]
    pub isolation: Vec<String>,
}

/// `shoal bench scale`.
#[derive(Args, Clone, Debug)]
pub struct ScaleFlags {
    /// The number of services, a multiple of 50. Each has 1,000 instances, and adds 5 agents.
    #[arg(long, default_value = "1000", value_parser = service_count)]
    pub services: u32,
    /// Use private networks, and agents that follow the feed. Each service then has 5 instances, and adds 1 agent.
    #[arg(long)]
    pub feed: bool,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The run at a tenth of the size must fill its five zones evenly, or its tasks do not fit.
fn service_count(text: &str) -> Result<u32, &'static str> {
    match text.parse::<u32>() {
        Ok(count @ 50..=1000) if count.is_multiple_of(50) => Ok(count),
        _ => Err("expected a multiple of 50, from 50 to 1000"),
    }
}

/// `shoal bench sites`.
#[derive(Args, Clone, Debug)]
pub struct SitesFlags {
    /// The number of sites, each with 5 agents.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(1..=2000))]
    #[arg(default_value_if("idle", "true", "80"))]
    pub sites: u32,
    /// Measure the idle leader's CPU instead, with 80 sites by default. Each has 3 agents and 8 services.
    #[arg(long)]
    pub idle: bool,
    /// How long to measure the idle leader.
    #[arg(long, default_value = "60", requires = "idle", value_parser = clap::value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench apps`.
#[derive(Args, Clone, Debug)]
pub struct AppsFlags {
    /// The number of apps.
    #[arg(long, default_value = "3000", value_parser = clap::value_parser!(u32).range(10..=30_000))]
    pub apps: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench history`.
#[derive(Args, Clone, Debug)]
pub struct HistoryFlags {
    /// The number of runs, each with 1,000 tasks.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub runs: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench ledger`.
#[derive(Args, Clone, Debug)]
pub struct LedgerFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of simulated agents.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub agents: u32,
    /// The number of accepts in flight.
    #[arg(long, default_value = "256", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub in_flight: u32,
    /// The duration, after a 2 s warm-up. The latency phase adds half of it.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    pub duration: Duration,
    /// Repeat the measurement with TLS and tokens, and print the ratio to the plain cluster.
    #[arg(long)]
    pub tls: bool,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench publish`.
#[derive(Args, Clone, Debug)]
pub struct PublishFlags {
    /// How many clients send requests at the same time.
    #[arg(long, default_value = "64", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub clients: u32,
    /// The length of one turn. Each proxy has three turns with keep-alive and three without.
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
    pub duration: Duration,
    /// The haproxy program.
    #[arg(long, value_name = "PROGRAM", default_value = "haproxy")]
    pub haproxy: PathBuf,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench zookeeper`.
#[derive(Args, Clone, Debug)]
pub struct ZookeeperFlags {
    /// The number of requests in flight, over 8 connections.
    #[arg(long, default_value = "256", value_parser = clap::value_parser!(u32).range(8..=4096))]
    pub in_flight: u32,
    /// The length of one turn. Each system has six turns to warm up and three that count, for writes and for reads.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    pub duration: Duration,
    /// How many times each system's leader gets SIGKILL.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub rounds: u16,
    /// The class path of ZooKeeper.
    #[arg(
        long,
        value_name = "JARS",
        default_value = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-nop.jar"
    )]
    pub class_path: String,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench launch`.
#[derive(Args, Clone, Debug)]
pub struct LaunchFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of tasks, launched one at a time.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub tasks: u32,
    /// Repeat the measurement with TLS and tokens, and print the ratio to the plain cluster.
    #[arg(long)]
    pub tls: bool,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench tasks`.
#[derive(Args, Clone, Debug)]
pub struct TasksFlags {
    /// The number of masters.
    #[arg(long, default_value = "1", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of tasks.
    #[arg(long, default_value = "3000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub tasks: u32,
    /// The maximum number of concurrent tasks.
    #[arg(long, default_value = "256", value_parser = clap::value_parser!(u32).range(1..=2000))]
    pub at_once: u32,
    /// The number of rounds, each as a task array and through a framework.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=50))]
    pub rounds: u32,
    /// How long plain spawn and wait is measured, before and after each round.
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    pub floor: Duration,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench lanes`.
#[derive(Args, Clone, Debug)]
pub struct LanesFlags {
    /// The number of tasks whose start is timed, one at a time.
    #[arg(long, default_value = "300", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub starts: u32,
    /// The number of tasks in a batch, and in the task array.
    #[arg(long, default_value = "3000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub tasks: u32,
    /// The number of batches and arrays.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u32).range(1..=50))]
    pub rounds: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench starts`.
#[derive(Args, Clone, Debug)]
pub struct StartsFlags {
    /// The number of starts for each runtime, interleaved.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// The pause before each start, for the previous runtime's cleanup. After more than a second, the keeper has
    /// nothing prepared.
    #[arg(long, value_name = "SECONDS", default_value = "0.05", value_parser = seconds)]
    pub pause: Duration,
}

/// `shoal bench agent`.
#[derive(Args, Clone, Debug)]
pub struct AgentFlags {
    /// The number of running tasks.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=5000))]
    pub tasks: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench cycles`.
#[derive(Args, Clone, Debug)]
pub struct CyclesFlags {
    /// The number of tasks to run to completion.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
}

/// `shoal bench failover`.
#[derive(Args, Clone, Debug)]
pub struct FailoverFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many times the leader gets SIGKILL.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u16).range(0..=1000))]
    pub rounds: u16,
    /// How many times the leader gets SIGSTOP.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u16).range(0..=1000))]
    pub stops: u16,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench elections`.
#[derive(Args, Clone, Debug)]
pub struct ElectionsFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How long every core is kept busy.
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = seconds)]
    pub duration: Duration,
    /// The number of busy threads; two per core by default.
    #[arg(long)]
    pub busy: Option<usize>,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench idle`.
#[derive(Args, Clone, Debug)]
pub struct IdleFlags {
    /// The duration, after 10 s of settling.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub duration: Duration,
    /// Its clusters, one after the other.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

fn phase_duration(text: &str) -> Result<Duration, String> {
    let duration = Some(seconds(text)?).filter(|it| it.as_secs() >= 20);
    duration.ok_or_else(|| "must be at least 20s".to_owned())
}

/// `shoal bench footprint`.
#[derive(Args, Clone, Debug)]
pub struct FootprintFlags {
    /// The duration of the idle phase and of the crashing phase, at least 20.
    #[arg(long, value_name = "SECONDS", default_value = "120", value_parser = phase_duration)]
    pub duration: Duration,
    /// The build of Shoal to measure; this one by default.
    #[arg(long, value_name = "PATH")]
    pub binary: Option<PathBuf>,
    /// A statically linked BusyBox, which the containers run.
    #[arg(long, value_name = "PATH", default_value = "/bin/busybox")]
    pub busybox: PathBuf,
}

/// `shoal bench jobs`.
#[derive(Args, Clone, Debug)]
pub struct JobsFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of jobs.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=200_000))]
    pub schedules: u32,
    /// The number of jobs that are due each second.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rate: u32,
    /// The duration.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub duration: Duration,
    /// The length of the chain of dependent jobs.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub children: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench allocator`.
#[derive(Args, Clone, Debug)]
pub struct AllocatorFlags {
    /// The number of agents.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// The number of frameworks.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub frameworks: u32,
    /// The number of roles. Each framework has one.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub roles: u32,
    /// The number of cycles.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
}

/// `shoal bench memory`.
#[derive(Args, Clone, Debug)]
pub struct MemoryFlags {
    /// The number of agents.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// The total number of tasks.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
}

/// `shoal bench polling`.
#[derive(Args, Clone, Debug)]
pub struct PollingFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of simulated agents.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=15_000))]
    pub agents: u32,
    /// The total number of tasks.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
    /// The number of clients that poll the leader without a pause.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub clients: u32,
    /// The number of accepts in flight.
    #[arg(long, default_value = "16", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub in_flight: u32,
    /// The duration of each phase, without and with clients, after a 2 s warm-up.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    pub duration: Duration,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench streams`.
#[derive(Args, Clone, Debug)]
pub struct StreamsFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of frameworks, spread over the masters.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub frameworks: u32,
    /// The number of events, sent one at a time.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench services`.
#[derive(Args, Clone, Debug)]
pub struct ServicesFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of agents.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub agents: u8,
    /// The number of services, started one at a time.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// The number of instances to scale one service to.
    #[arg(long, default_value = "500", value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub instances: u32,
    /// The number of services to evaluate in memory.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub services: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench restarts`.
#[derive(Args, Clone, Debug)]
pub struct RestartsFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of agents.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u8).range(2..=20))]
    pub agents: u8,
    /// The number of instances.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(10..=10_000))]
    pub instances: u32,
    /// The minimum percentage of healthy instances.
    #[arg(long, value_name = "PERCENT", default_value = "90", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub minimum: u32,
    /// How many times the leader is killed. At least one master must never be killed.
    #[arg(long, default_value = "2", value_parser = clap::value_parser!(u8).range(0..=4))]
    pub kills: u8,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench losses`.
#[derive(Args, Clone, Debug)]
pub struct LossesFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// The number of agents.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u8).range(2..=20))]
    pub agents: u8,
    /// The number of instances.
    #[arg(long, default_value = "30", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub instances: u32,
    /// The number of lost machines, and of brief agent outages.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub rounds: u16,
    /// The time until a killed agent is restarted.
    #[arg(long, value_name = "SECONDS", default_value = "4.5", value_parser = seconds)]
    pub away: Duration,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench takeovers`.
#[derive(Args, Clone, Debug)]
pub struct TakeoversFlags {
    /// The number of masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many times the leader is killed.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench sessions`.
#[derive(Args, Clone, Debug)]
pub struct SessionsFlags {
    /// The number of simulated agents, spread over three masters.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=15_000))]
    pub agents: u32,
    /// How many times the leader is killed.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub rounds: u16,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench wire`.
#[derive(Args, Clone, Debug)]
pub struct WireFlags {
    /// The number of tasks in an ACCEPT.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub tasks: u32,
    /// The number of offers in an event.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub offers: u32,
    /// The number of rounds for each case.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// The number of messages in a round.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub turn: u32,
}

/// `shoal bench listings`.
#[derive(Args, Clone, Debug)]
pub struct ListingsFlags {
    /// The number of running tasks.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
    /// The number of agents.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// The number of rounds for each case.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
}

/// `shoal bench console`.
#[derive(Args, Clone, Debug)]
pub struct ConsoleFlags {
    /// The number of simulated agents. Each has room for about 25 tasks.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=15_000))]
    pub agents: u32,
    /// The total number of running tasks.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=300_000))]
    pub tasks: u32,
    /// The number of services. They share a fifth of the tasks.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub services: u32,
    /// The number of jobs.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(0..=100_000))]
    pub jobs: u32,
    /// The number of requests for each view.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Keep the cluster running until Ctrl-C, so that a browser can open its console.
    #[arg(long)]
    pub keep: bool,
    /// The cluster to start.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}
