//! Chooses the member of a site that downloads a blob. The others copy it from that member as it arrives.
//!
//! A member publishes a claim, and downloads only if it then finds no other claim. So of the members that reach each
//! other, at most one downloads. Source: Burns' and Lamport's one-bit algorithm for mutual exclusion.

use serde::{Deserialize, Serialize};
use shoal_api::NodeId;

/// What a member does about a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Nothing.
    #[default]
    Idle,
    /// It copies from its neighbours, or waits for them.
    Following,
    /// It intends to download.
    Claiming,
    /// It downloads over the uplink.
    Downloading,
    /// It has the whole blob, and has verified it.
    Complete,
}

/// What a member reports about a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holding {
    pub phase: Phase,
    /// How many bytes it has, from the start of the blob.
    pub length: u64,
}

/// The next step of a member that needs a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Withdraw any claim, and copy from this member.
    Follow(NodeId),
    /// Publish a claim, and then ask the neighbours again.
    Claim,
    /// Start or continue the download.
    Download,
}

/// Decides from the reports of the reachable neighbours, which must be requested after `own` was published.
pub fn next_step(me: NodeId, own: Holding, others: &[(NodeId, Holding)]) -> Step {
    let first = |phase| {
        others
            .iter()
            .filter(|it| it.1.phase == phase)
            .map(|it| it.0)
            .min()
    };
    if let Some(holder) = first(Phase::Complete) {
        return Step::Follow(holder);
    }
    let downloader = first(Phase::Downloading);
    if own.phase == Phase::Downloading {
        // Two members download after a split of the LAN.
        return downloader
            .filter(|it| *it < me)
            .map_or(Step::Download, Step::Follow);
    }
    let ahead = others
        .iter()
        .filter(|it| it.1.length > own.length)
        .max_by_key(|it| it.1.length);
    let rival = first(Phase::Claiming);
    match downloader
        .or(ahead.map(|it| it.0))
        .or(rival.filter(|it| *it < me))
    {
        Some(member) => Step::Follow(member),
        None if own.phase == Phase::Claiming && rival.is_none() => Step::Download,
        None => Step::Claim,
    }
}

/// The neighbour that a downloader asks to keep a second copy, if no neighbour copies the blob already.
pub fn replica(others: &[(NodeId, Holding)]) -> Option<NodeId> {
    let are_idle = others.iter().all(|it| it.1.phase == Phase::Idle);
    let best = others.iter().max_by_key(|it| (it.1.length, it.0));
    best.filter(|_| are_idle).map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    const SIZE: u64 = 2;
    type Rule = fn(NodeId, Holding, &[(NodeId, Holding)]) -> Step;
    /// Each member's holding, and the reports that it has collected.
    type Site = [(Holding, Vec<(NodeId, Holding)>); 3];

    /// One member collects one report, or acts on all of them.
    fn advance(mut site: Site, me: usize, rule: Rule) -> Result<Site, &'static str> {
        let all = site.each_ref().map(|it| it.0);
        let (own, reports) = &mut site[me];
        if own.phase == Phase::Downloading {
            if all.iter().any(|it| it.length > own.length) {
                return Err("a byte crosses the uplink twice");
            }
            own.length += 1;
        } else if own.phase != Phase::Complete && reports.len() < 2 {
            let other = (me + 1 + reports.len()) % 3;
            reports.push((NodeId(other as u128), all[other]));
        } else if own.phase != Phase::Complete {
            own.phase = match rule(NodeId(me as u128), *own, &std::mem::take(reports)) {
                Step::Follow(other) => {
                    own.length = own.length.max(all[other.0 as usize].length);
                    Phase::Following
                }
                Step::Claim => Phase::Claiming,
                Step::Download => Phase::Downloading,
            };
        }
        if own.length == SIZE {
            own.phase = Phase::Complete;
        }
        Ok(site)
    }

    /// Encodes a state in one number, which is much faster to compare.
    fn key(site: &Site) -> u64 {
        let digit = |it: &Holding| 1 + it.phase as u64 * (SIZE + 1) + it.length;
        let mut key = 0;
        for (own, reports) in site {
            // The position of a report determines its sender.
            let report = |at: usize| reports.get(at).map_or(0, |it| digit(&it.1));
            key = (key << 18) | (digit(own) << 12) | (report(0) << 6) | report(1);
        }
        key
    }

    /// Explores every interleaving, with a break of the download at any point.
    fn explore(rule: Rule) -> Result<(), &'static str> {
        let (mut rounds, mut open) = (BTreeMap::new(), vec![Site::default()]);
        while let Some(site) = open.pop() {
            if rounds.contains_key(&key(&site)) {
                continue;
            }
            for me in 0..3 {
                open.push(advance(site.clone(), me, rule)?);
                if site[me].0.phase == Phase::Downloading {
                    let mut broken = site.clone();
                    broken[me].0.phase = Phase::Idle;
                    open.push(broken);
                }
            }
            let next = (0..3).try_fold(site.clone(), |site, me| advance(site, me, rule))?;
            let is_done = site.iter().all(|it| it.0.phase == Phase::Complete);
            rounds.insert(key(&site), (key(&next), is_done));
        }
        // From every state, members that take turns all finish.
        let mut states = BTreeSet::from_iter(rounds.keys());
        for _ in 0..50 {
            states = states.into_iter().map(|it| &rounds[it].0).collect();
        }
        let is_done = states.into_iter().all(|it| rounds[it].1);
        is_done.then_some(()).ok_or("a member never finishes")
    }

    #[test]
    fn each_byte_crosses_the_uplink_once_in_every_interleaving() {
        assert_eq!(explore(next_step), Ok(()));
    }

    #[test]
    fn the_search_finds_injected_bugs() {
        let skips_the_claim: Rule = |me, own, others| {
            next_step(
                me,
                Holding {
                    phase: Phase::Claiming,
                    ..own
                },
                others,
            )
        };
        assert_eq!(
            explore(skips_the_claim),
            Err("a byte crosses the uplink twice")
        );
        let never_yields: Rule = |_, own, others| next_step(NodeId(0), own, others);
        assert_eq!(explore(never_yields), Err("a member never finishes"));
    }

    #[test]
    fn one_of_two_downloaders_yields_and_an_idle_neighbour_keeps_a_copy() {
        let [a, b] = [NodeId(1), NodeId(2)];
        let [busy, idle] =
            [Phase::Downloading, Phase::Idle].map(|phase| Holding { phase, length: 1 });
        assert_eq!(next_step(a, busy, &[(b, busy)]), Step::Download);
        assert_eq!(next_step(b, busy, &[(a, busy)]), Step::Follow(a));
        assert_eq!(replica(&[(a, idle), (b, Holding::default())]), Some(a));
        assert_eq!(replica(&[(a, idle), (b, busy)]), None);
    }
}
