//! The faults of sites. They come in episodes: a cut of the uplink, and whatever else fails meanwhile.

use std::time::Duration;

use shoal_api::{Instant, Prng};

use super::{FIRST, SECOND, Site};
use crate::cluster::builtin::any;
use crate::cluster::{MASTERS, NODES};
use crate::faults::{Fault, Planned};
use crate::network::{Death, Host, between};

/// The shortest fault of a link. It exceeds the second between two `SitePicture`s, so that the
/// invariants see every fault.
const SHORTEST: Duration = Duration::from_millis(1_200);

/// Draws episodes that begin before `end`. The last ones finish later.
pub(super) fn draw(rng: &mut Prng, sites: &[Site], end: Instant) -> Vec<Planned> {
    let mut plan = Vec::new();
    for site in sites {
        let mut planner = Planner {
            has_wrong_clocks: rng.chance(250),
            rng: &mut *rng,
            site,
            plan: &mut plan,
        };
        let mut at = FIRST + planner.seconds(0, 20);
        while at < end {
            at = planner.episode(at) + planner.seconds(1, 60);
        }
    }
    if rng.chance(300) {
        let at = FIRST + between(rng, Duration::ZERO, end.since(FIRST));
        for host in (0..any(rng, [1, MASTERS])).map(Host) {
            let lasts = between(rng, SECOND, 90 * SECOND);
            let fault = crash(host, Death::Machine);
            plan.push(Planned { at, lasts, fault });
        }
    }
    plan
}

fn crash(host: Host, death: Death) -> Fault {
    let wipe = false;
    Fault::Crash { host, death, wipe }
}

struct Planner<'a> {
    rng: &'a mut Prng,
    site: &'a Site,
    has_wrong_clocks: bool,
    plan: &'a mut Vec<Planned>,
}

impl Planner<'_> {
    fn seconds(&mut self, least: u32, most: u32) -> Duration {
        between(self.rng, least * SECOND, most * SECOND)
    }

    fn add(&mut self, at: Instant, lasts: Duration, fault: Fault) {
        self.plan.push(Planned { at, lasts, fault });
    }

    /// Plans one episode and returns its end.
    fn episode(&mut self, at: Instant) -> Instant {
        let lasts = self.seconds(20, 200);
        for _ in 0..self.rng.below(4) {
            let within = between(self.rng, Duration::ZERO, lasts);
            self.local_fault(at + within);
        }
        if self.rng.chance(200) {
            return at + lasts;
        }
        let healed = self.cut_uplink(at, lasts);
        if !self.rng.chance(300) {
            return healed;
        }
        let most = any(self.rng, [3, 35]);
        let (again, lasts) = (healed + self.seconds(0, most), self.seconds(5, 90));
        self.cut_uplink(again, lasts)
    }

    /// Cuts the site off in one direction or in both. Its members may come back one by one. Returns when the first does.
    fn cut_uplink(&mut self, at: Instant, lasts: Duration) -> Instant {
        let (site, direction) = (self.site, self.rng.below(6));
        let spread = any(self.rng, [0, 0, 10, 45]);
        for host in site.hosts.iter().copied() {
            let lasts = lasts + self.seconds(0, spread);
            let outside = (0..NODES).map(Host).filter(|one| !site.hosts.contains(one));
            if direction >= 2 {
                let (group, rest) = (vec![host], outside.collect());
                self.add(at, lasts, Fault::Split { group, rest });
                continue;
            }
            for other in outside {
                let (from, to) = [(host, other), (other, host)][direction as usize];
                self.add(at, lasts, Fault::Deaf { from, to });
            }
        }
        at + lasts
    }

    fn local_fault(&mut self, at: Instant) {
        let hosts = &self.site.hosts;
        let host = hosts[self.rng.below(hosts.len() as u64) as usize];
        let others = hosts.iter().copied().filter(|other| *other != host);
        let (group, rest) = (vec![host], others.collect::<Vec<_>>());
        let most = any(self.rng, [10, 60, 180, 180]);
        let lasts = SHORTEST + self.seconds(0, most);
        let fault = match self.rng.below(12) {
            0 | 1 if self.has_wrong_clocks => {
                let seconds = any(self.rng, [-86_400, -60, -8, 8, 25, 60, 86_400]);
                let ahead = seconds * 1_000_000_000;
                Fault::Clock { host, ahead }
            }
            0..4 => crash(host, Death::Machine),
            4 | 5 => crash(host, Death::Process),
            6 | 7 => return self.power_cut(at),
            8 => Fault::Split { group, rest },
            9 => {
                let (group, rest) = hosts.iter().copied().partition(|_| self.rng.chance(500));
                Fault::Split { group, rest }
            }
            10 => Fault::Deaf {
                from: host,
                to: rest[self.rng.below(rest.len() as u64) as usize],
            },
            11.. => {
                let rest = (0..MASTERS).map(Host).collect();
                Fault::Split { group, rest }
            }
        };
        self.add(at, lasts, fault);
    }

    /// Cuts the power of all machines of the site. Half of the time that is just after a scheduled
    /// time of its job, while the later holders of the job may still start the run.
    fn power_cut(&mut self, mut at: Instant) {
        let site = self.site;
        if self.rng.chance(500) {
            let periods = at.since(FIRST).as_secs().div_ceil(site.period.as_secs());
            at = FIRST + site.period * periods as u32 + self.seconds(3, 8);
        }
        for host in site.hosts.iter().copied() {
            let most = any(self.rng, [5, 12, 120]);
            let lasts = self.seconds(2, most);
            self.add(at, lasts, crash(host, Death::Machine));
        }
    }
}
