//! Predicts which member's loss would leave which service with fewer processes than wanted, while no master is
//! reachable.

use shoal_api::NodeId;

/// Where one service of a site is. A member appears once for each of its tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The service's id.
    pub service: String,
    /// The wanted number of instances.
    pub wanted: u32,
    /// The members of its instances and of its serving standbys, except those that keep failing.
    pub running: Vec<NodeId>,
    /// The members of its idle standbys.
    pub idle: Vec<NodeId>,
    /// Whether it runs only with a majority of the members.
    pub is_exclusive: bool,
}

/// A service that the loss of one member would leave uncovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The member.
    pub node: NodeId,
    /// The service's id.
    pub service: String,
    /// The wanted number of instances.
    pub wanted: u32,
    /// The number of processes after all possible takeovers.
    pub remaining: u32,
    /// Whether an idle standby would remain, but too few members for a takeover. Otherwise standbys are lacking.
    pub lacks_members: bool,
}

/// How many of a site's `members` an agent must hear, itself included, to start a standby.
pub fn needs(members: usize) -> usize {
    members.div_ceil(2)
}

/// The gaps of a site with `members` members, of which `up` are not down. They are ordered by `up`, then by service.
///
/// A service that is short already has a gap only where the loss would make it shorter.
pub fn coverage(members: usize, up: &[NodeId], services: &[Placement]) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for &node in up {
        let rest: Vec<NodeId> = up.iter().copied().filter(|other| *other != node).collect();
        for service in services {
            let remaining = service.processes(members, &rest);
            if remaining < service.processes(members, up) {
                gaps.push(Gap {
                    node,
                    service: service.service.clone(),
                    wanted: service.wanted,
                    remaining,
                    lacks_members: service.lacks_majority(members, &rest)
                        || (rest.len() < needs(members) && count(&service.idle, &rest) > 0),
                });
            }
        }
    }
    gaps
}

impl Placement {
    fn lacks_majority(&self, members: usize, up: &[NodeId]) -> bool {
        self.is_exclusive && up.len() * 2 <= members
    }

    /// How many of the wanted processes the members `up` can run.
    fn processes(&self, members: usize, up: &[NodeId]) -> u32 {
        if self.lacks_majority(members, up) {
            return 0;
        }
        let standbys = match up.len() >= needs(members) {
            true => count(&self.idle, up),
            false => 0,
        };
        (count(&self.running, up) + standbys).min(self.wanted)
    }
}

fn count(tasks: &[NodeId], up: &[NodeId]) -> u32 {
    let on_up = tasks.iter().map(|node| u32::from(up.contains(node)));
    on_up.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The gaps of a service that wants two, as (member, remaining, lacks members).
    fn gaps(
        members: usize,
        up: &[u128],
        running: &[u128],
        idle: &[u128],
    ) -> Vec<(u128, u32, bool)> {
        let nodes = |ids: &[u128]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let service = Placement {
            service: "/till".to_owned(),
            wanted: 2,
            is_exclusive: false,
            running: nodes(running),
            idle: nodes(idle),
        };
        let gaps = coverage(members, &nodes(up), &[service]).into_iter();
        gaps.map(|gap| (gap.node.0, gap.remaining, gap.lacks_members))
            .collect()
    }

    #[test]
    fn a_standby_covers_every_member_but_its_own() {
        assert_eq!(gaps(3, &[1, 2, 3], &[1, 2], &[3]), []);
        assert_eq!(gaps(3, &[1, 2, 3], &[1, 2], &[2]), [(2, 1, false)]);
        assert_eq!(gaps(3, &[1, 2, 3], &[1, 1], &[3]), [(1, 1, false)]);
    }

    #[test]
    fn a_standby_covers_nothing_with_fewer_than_half_of_the_members() {
        assert_eq!(gaps(2, &[1, 2], &[1, 1], &[2, 2]), []);
        assert_eq!(gaps(3, &[1, 2], &[1, 1], &[2, 2]), [(1, 0, true)]);
    }

    #[test]
    fn a_short_service_has_gaps_only_where_it_runs() {
        assert_eq!(gaps(3, &[1, 2], &[1, 3], &[]), [(1, 0, false)]);
    }
}
