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
    /// List what can be measured.
    #[arg(long)]
    pub list: bool,
    /// What to measure.
    #[command(subcommand)]
    pub command: Option<BenchCommand>,
}

/// The measurements.
#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// Committed accepts per second, and one at a time, through the peer port.
    Ledger(LedgerFlags),
    /// Time from a framework's ACCEPT to its TASK_RUNNING.
    Launch(LaunchFlags),
    /// `/bin/true` tasks a second on one agent, beside the bare rate of spawn and wait.
    Tasks(TasksFlags),
    /// Isolated starts by one agent, beside `runc run` and `docker run` of the same files.
    Starts(StartsFlags),
    /// An agent's memory with many tasks, and how soon it has found them again after a SIGKILL.
    Agent(AgentFlags),
    /// What many tasks leave behind: descriptors, memory, control groups, mounts, networks, sandboxes.
    Cycles(CyclesFlags),
    /// Time from the leader's SIGKILL, and from its SIGSTOP, to the next committed accept.
    Failover(FailoverFlags),
    /// Elections while nobody is dead and every core is busy.
    Elections(ElectionsFlags),
    /// Memory, CPU and writes of a cluster in which nothing happens.
    Idle(IdleFlags),
    /// Many jobs, some of them due: how late they begin, and what that costs the leader.
    Jobs(JobsFlags),
    /// One whole cycle of the allocator, also with a tenth and five times the agents, and after one change.
    Allocator(AllocatorFlags),
    /// What agents and tasks take of a master's memory.
    Memory(MemoryFlags),
    /// Commits beside clients that poll `/state` of many agents and tasks.
    Polling(PollingFlags),
    /// One event on its way to many frameworks.
    Streams(StreamsFlags),
    /// From PUT of a service to its TASK_RUNNING, to many instances, and a look at all services.
    Services(ServicesFlags),
    /// All instances of a service replaced while leaders die: how many serve at the worst moment.
    Restarts(RestartsFlags),
    /// Machines that are lost, and agents that are away for a moment: what becomes of a service.
    Losses(LossesFlags),
    /// The leader's death at the second a job is due: how late it begins, and whether it does once.
    Takeovers(TakeoversFlags),
    /// The leader's death among many agents: until all have a session again, and the next task a place.
    Sessions(SessionsFlags),
    /// Hot calls and events in both encodings: reading an ACCEPT, writing OFFERS and UPDATE.
    Wire(WireFlags),
    /// `/state`, `/state-summary`, `/tasks` and the metrics of a ledger with many tasks.
    Listings(ListingsFlags),
}

/// Where a measurement's own cluster lives.
#[derive(Args, Clone, Debug)]
pub struct ClusterFlags {
    /// Where the nodes keep their data; a temporary folder by default.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The port of the masters' API; the others follow it.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:15050")]
    pub http: SocketAddr,
    /// By what agents hold tasks, such as `posix` for plain processes; by what they do as a rule without it.
    #[arg(long, value_name = "ISOLATOR", value_delimiter = ',')]
    pub isolation: Vec<String>,
}

/// `shoal bench ledger`.
#[derive(Args, Clone, Debug)]
pub struct LedgerFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents to play.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub agents: u32,
    /// How many accepts are in flight.
    #[arg(long, default_value = "256", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub in_flight: u32,
    /// For how long, after two seconds to warm up; one at a time half as long again.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    pub duration: Duration,
    /// Repeat the measurement with TLS and tokens, and print the ratio to the plain cluster.
    #[arg(long)]
    pub tls: bool,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench launch`.
#[derive(Args, Clone, Debug)]
pub struct LaunchFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many tasks, one after the other.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub tasks: u32,
    /// Repeat the measurement with TLS and tokens, and print the ratio to the plain cluster.
    #[arg(long)]
    pub tls: bool,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench tasks`.
#[derive(Args, Clone, Debug)]
pub struct TasksFlags {
    /// How many masters.
    #[arg(long, default_value = "1", value_parser = quorum_size)]
    pub masters: u8,
    /// How many tasks.
    #[arg(long, default_value = "3000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub tasks: u32,
    /// How many of them may run at once.
    #[arg(long, default_value = "256", value_parser = clap::value_parser!(u32).range(1..=2000))]
    pub at_once: u32,
    /// How often they are run, as an array and by a framework.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=50))]
    pub rounds: u32,
    /// For how long the bare rate is measured, before and after each run.
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    pub floor: Duration,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench starts`.
#[derive(Args, Clone, Debug)]
pub struct StartsFlags {
    /// How often each is started, in turn.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// The pause before each start, in which whoever ran last tidies up. After more than a second the keeper has nothing ready.
    #[arg(long, value_name = "SECONDS", default_value = "0.05", value_parser = seconds)]
    pub pause: Duration,
}

/// `shoal bench agent`.
#[derive(Args, Clone, Debug)]
pub struct AgentFlags {
    /// How many tasks run.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=5000))]
    pub tasks: u32,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench cycles`.
#[derive(Args, Clone, Debug)]
pub struct CyclesFlags {
    /// How many tasks run and end.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
}

/// `shoal bench failover`.
#[derive(Args, Clone, Debug)]
pub struct FailoverFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How often the leader is killed.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u16).range(0..=1000))]
    pub rounds: u16,
    /// How often the leader is stopped.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u16).range(0..=1000))]
    pub stops: u16,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench elections`.
#[derive(Args, Clone, Debug)]
pub struct ElectionsFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// For how long every core is kept busy.
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = seconds)]
    pub duration: Duration,
    /// Threads that keep cores busy; two for each core by default.
    #[arg(long)]
    pub busy: Option<usize>,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench idle`.
#[derive(Args, Clone, Debug)]
pub struct IdleFlags {
    /// How long it is watched, after ten seconds to come to rest.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub duration: Duration,
    /// Its clusters, one after the other.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench jobs`.
#[derive(Args, Clone, Debug)]
pub struct JobsFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many jobs.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=200_000))]
    pub schedules: u32,
    /// How many of them are due each second.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rate: u32,
    /// For how long.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub duration: Duration,
    /// How many children follow a parent, one after the other.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub children: u32,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench allocator`.
#[derive(Args, Clone, Debug)]
pub struct AllocatorFlags {
    /// How many agents.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// How many frameworks.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub frameworks: u32,
    /// In how many roles, each framework in one.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub roles: u32,
    /// How many cycles.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
}

/// `shoal bench memory`.
#[derive(Args, Clone, Debug)]
pub struct MemoryFlags {
    /// How many agents.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// How many tasks on them.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
}

/// `shoal bench polling`.
#[derive(Args, Clone, Debug)]
pub struct PollingFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents to play.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=15_000))]
    pub agents: u32,
    /// How many tasks they have.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
    /// How many clients poll the leader, each as soon as it was answered.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub clients: u32,
    /// How many accepts are in flight.
    #[arg(long, default_value = "16", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub in_flight: u32,
    /// For how long, after two seconds to warm up; without clients, then with them.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    pub duration: Duration,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench streams`.
#[derive(Args, Clone, Debug)]
pub struct StreamsFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many frameworks, spread over them.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub frameworks: u32,
    /// How many events, one after the other.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench services`.
#[derive(Args, Clone, Debug)]
pub struct ServicesFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub agents: u8,
    /// How many services are started, one after the other.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// To how many instances one is scaled.
    #[arg(long, default_value = "500", value_parser = clap::value_parser!(u32).range(2..=10_000))]
    pub instances: u32,
    /// How many services are looked at, in memory.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub services: u32,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench restarts`.
#[derive(Args, Clone, Debug)]
pub struct RestartsFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u8).range(2..=20))]
    pub agents: u8,
    /// How many instances.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(10..=10_000))]
    pub instances: u32,
    /// How many percent of them have to serve all the time.
    #[arg(long, value_name = "PERCENT", default_value = "90", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub minimum: u32,
    /// How often the leader is killed; one master has to be left that never was.
    #[arg(long, default_value = "2", value_parser = clap::value_parser!(u8).range(0..=4))]
    pub kills: u8,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench losses`.
#[derive(Args, Clone, Debug)]
pub struct LossesFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u8).range(2..=20))]
    pub agents: u8,
    /// How many instances.
    #[arg(long, default_value = "30", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub instances: u32,
    /// How often a machine is lost, and how often an agent is away.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub rounds: u16,
    /// How long after its death an agent is started again; it is connected a moment later.
    #[arg(long, value_name = "SECONDS", default_value = "4.5", value_parser = seconds)]
    pub away: Duration,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench takeovers`.
#[derive(Args, Clone, Debug)]
pub struct TakeoversFlags {
    /// How many masters.
    #[arg(long, default_value = "3", value_parser = quorum_size)]
    pub masters: u8,
    /// How often the leader is killed.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench sessions`.
#[derive(Args, Clone, Debug)]
pub struct SessionsFlags {
    /// How many agents to play, spread over three masters.
    #[arg(long, default_value = "10000", value_parser = clap::value_parser!(u32).range(1..=15_000))]
    pub agents: u32,
    /// How often the leader is killed.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub rounds: u16,
    /// Its cluster.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// `shoal bench wire`.
#[derive(Args, Clone, Debug)]
pub struct WireFlags {
    /// How many tasks an ACCEPT has.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub tasks: u32,
    /// How many offers are in an event.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub offers: u32,
    /// How many turns each has.
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// How many are read or written in a turn.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub turn: u32,
}

/// `shoal bench listings`.
#[derive(Args, Clone, Debug)]
pub struct ListingsFlags {
    /// How many tasks run.
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub tasks: u32,
    /// On how many agents.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// How many turns each has.
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
}
