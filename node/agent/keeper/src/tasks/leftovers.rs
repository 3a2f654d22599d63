//! Kills the processes that ended tasks without cgroups have left behind.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::Signal;

use crate::limits;
use crate::tasks::census::{Census, Family, Member};

/// The ended tasks that have not been searched for leftover processes yet.
#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    /// Keys and first processes of tasks that this keeper started.
    own: Vec<(String, Member)>,
    /// The same for tasks of an earlier keeper. Their orphans are not children of this one.
    inherited: Vec<(String, Member)>,
}

impl Leftovers {
    /// Records a task whose first process was a child of this keeper.
    pub fn add_own(&mut self, key: &str, leader: Member) {
        self.own.push((key.to_owned(), leader));
    }

    /// Records a task that an earlier keeper started.
    pub fn add_inherited(&mut self, key: &str, leader: Member) {
        self.inherited.push((key.to_owned(), leader));
    }

    /// Kills what the recorded tasks left. `leaders` has the first processes of the running tasks.
    pub fn kill(&mut self, leaders: &BTreeMap<i32, String>) {
        let Leftovers { own, inherited } = std::mem::take(self);
        if inherited.is_empty() && (own.is_empty() || !may_have_orphans(leaders)) {
            return;
        }
        // A process can fork between the census and the signal, but not after the signal.
        let mut killed = BTreeSet::new();
        for _ in 0..limits::LEFTOVER_ROUNDS {
            let (census, before) = (Census::default(), killed.len());
            let own = own.iter().flat_map(|(key, leader)| {
                let family = Family {
                    key,
                    leader: *leader,
                    cgroups: &[],
                    known: &[],
                };
                census.followers(family, leaders)
            });
            // A task of an earlier keeper is matched by its tag only: it may have ended long ago,
            // and its session id may have been reused.
            let inherited = inherited.iter();
            let inherited =
                inherited.flat_map(|(key, leader)| census.tagged(key, *leader, leaders));
            for member in own.chain(inherited) {
                if killed.insert(member) {
                    member.signal(Signal::KILL);
                }
            }
            if killed.len() == before {
                return;
            }
        }
    }
}

/// Whether the keeper has other children than `leaders`. Most tasks leave none, and this saves a scan of `/proc`.
fn may_have_orphans(leaders: &BTreeMap<i32, String>) -> bool {
    let Ok(children) = fs::read_to_string("/proc/thread-self/children") else {
        return true;
    };
    let mut children = children
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok());
    children.any(|pid: i32| !leaders.contains_key(&pid))
}
