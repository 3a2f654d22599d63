//! A *picture* is the true state of one site at one moment. The invariants of sites compare the
//! agents' decisions with it.

use std::time::Duration;

use shoal_api::task::Assignment;
use shoal_api::{Instant, NodeId, ServiceId, TaskKey, Timestamp};

/// How long a change may take to reach a neighbour: two notes and a health check.
pub(super) const NOTE_LAG: Duration = Duration::from_secs(13);

/// One site. Members are identified by their position in `members`.
#[derive(Clone, Debug, Default)]
pub struct SitePicture {
    /// The current virtual time.
    pub now: Instant,
    /// Its agents.
    pub members: Vec<MemberPicture>,
    /// Its services.
    pub services: Vec<ServicePicture>,
    /// Its jobs.
    pub jobs: Vec<JobPicture>,
    /// When a link within the site last changed, an agent started or a process crashed.
    pub disturbed: Instant,
    /// When an agent last died or a process crashed.
    pub damaged: Instant,
    /// When a member last had a session.
    pub connected: Instant,
    /// Whether a member's clock is wrong at any time of the run.
    pub has_wrong_clocks: bool,
    /// Its lasting faults, and its ability to heal from them.
    pub healing: HealingPicture,
}

/// What decides whether a site can heal around failing and dead members.
#[derive(Clone, Debug, Default)]
pub struct HealingPicture {
    /// The members on which the first service keeps failing.
    pub sick: Vec<usize>,
    /// Whether any member has room for all instances, for each service.
    pub fits_anywhere: Vec<bool>,
    /// Whether each member has a session with masters that have a leader.
    pub sessions: Vec<bool>,
    /// Whether masters have allowed each member to take over without half of the site.
    pub may_start_alone: Vec<bool>,
    /// The takeovers of all running agents.
    pub takeovers: u64,
    /// The tasks that have failed repeatedly and are not stable yet, as their agents report.
    pub unstable: Vec<String>,
    /// The task ids of the serving standbys of all services.
    pub standbys: Vec<String>,
}

/// One agent of a site. Its lists have one entry for each member.
#[derive(Clone, Debug)]
pub struct MemberPicture {
    /// Its node.
    pub node: NodeId,
    /// When its agent started, if that is running.
    pub up_since: Option<Instant>,
    /// Whether the network delivers that member's datagrams to it, and neither of them is frozen.
    pub hears: Vec<bool>,
    /// When it last received a note from that member.
    pub last_note: Vec<Instant>,
    /// Whether its gossip calls that member alive or suspect.
    pub sees_alive: Vec<bool>,
}

/// One service of a site.
#[derive(Clone, Debug)]
pub struct ServicePicture {
    /// Its id.
    pub id: ServiceId,
    /// Its `takeover_after`.
    pub after: Duration,
    /// The lowest number of instances that the ledger or a member's plan asks for.
    pub wanted_min: usize,
    /// The highest such number.
    pub wanted_max: usize,
    /// Whether it was changed and has not converged since.
    pub is_changing: bool,
    /// Its instances and prepared standbys.
    pub tasks: Vec<TaskPicture>,
}

/// An instance or a prepared standby.
#[derive(Clone, Debug)]
pub struct TaskPicture {
    /// The member that holds it.
    pub member: usize,
    /// Its key.
    pub key: TaskKey,
    /// Whether it is a standby.
    pub is_standby: bool,
    /// Whether it has a process.
    pub runs: bool,
    /// Whether that process answers requests.
    pub is_healthy: bool,
}

/// One job of a site.
#[derive(Clone, Debug)]
pub struct JobPicture {
    /// Its number.
    pub number: u64,
    /// The running members that hold a pin of it.
    pub holders: Vec<usize>,
    /// The newest scheduled time that even the last holder has had to take, in virtual and in calendar time.
    pub overdue: Option<(Instant, Timestamp)>,
}

/// Why a picture was taken.
#[derive(Clone, Copy, Debug)]
pub enum SiteEvent<'a> {
    /// A second has passed.
    Tick,
    /// A member has started a process of this task.
    Starts(usize, &'a Assignment),
    /// An agent stops the process of this task by its own decision.
    Stops(&'a Assignment),
    /// An agent stops the process of this task because a master killed it.
    Kills(&'a Assignment),
}

impl SitePicture {
    /// The number of members that an agent must hear, itself included, to start a standby.
    pub(super) fn needs(&self) -> usize {
        self.members.len().div_ceil(2)
    }

    /// The service of a task. A pod is represented by its main container.
    pub(super) fn service_of(&self, task: &Assignment) -> Option<&ServicePicture> {
        let own = task.spec.site_task().filter(|_| !task.is_sidecar())?;
        self.services.iter().find(|one| one.id == own.service)
    }

    /// Whether both agents run, and `to` receives what `from` sends.
    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        let is_up = |member: usize| self.members[member].up_since.is_some();
        is_up(from) && is_up(to) && self.members[to].hears[from]
    }

    /// The groups of at least [`SitePicture::needs`] members that all hear each other and have no other links.
    pub(super) fn parts(&self) -> Vec<Vec<usize>> {
        let all = || 0..self.members.len();
        let neighbours = |one: usize| -> Vec<usize> {
            let is_linked = |other: &usize| self.reaches(one, *other) || self.reaches(*other, one);
            all().filter(is_linked).collect()
        };
        let is_part = |part: &Vec<usize>| {
            let hears_all = |one: usize| part.iter().all(|other| self.reaches(*other, one));
            (part.iter()).all(|one| neighbours(*one) == *part && hears_all(*one))
        };
        let mut parts: Vec<_> = all().map(neighbours).filter(is_part).collect();
        parts.retain(|part| part.len() >= self.needs());
        parts.sort();
        parts.dedup();
        parts
    }
}

impl ServicePicture {
    /// Its tasks on these members.
    pub(super) fn tasks_on(&self, part: &[usize]) -> impl Iterator<Item = &TaskPicture> {
        self.tasks.iter().filter(|task| part.contains(&task.member))
    }

    /// Checks that these members run the wanted number of processes, or all that they hold.
    pub(super) fn check_covered(&self, part: &[usize]) -> Result<(), String> {
        let held = self.tasks_on(part).count();
        let running = self.tasks_on(part).filter(|task| task.runs).count();
        if running >= held.min(self.wanted_min) {
            return Ok(());
        }
        Err(format!(
            "members {part:?} run {running} processes of {}, which wants {}, and hold {held} tasks",
            self.id, self.wanted_min
        ))
    }

    /// The number of its healthy processes, apart from that of `task`.
    pub(super) fn healthy_without(&self, task: &TaskKey) -> usize {
        let others = self.tasks.iter().filter(|other| other.key != *task);
        others.filter(|other| other.is_healthy).count()
    }
}
