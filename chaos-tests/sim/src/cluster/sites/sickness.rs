//! Faults that outlast a restart: machines on which a service keeps failing, and the death of most of a site.

use std::collections::BTreeSet;
use std::ops::Range;

use shoal_agent::End;
use shoal_api::task::Exit;
use shoal_api::{Instant, Prng, TaskKey};

use super::work::Shape;
use super::{FIRST, Phase, SECOND, Site, Sites};
use crate::cluster::{Cluster, Deed, MASTERS};
use crate::faults::{Fault, Planned};
use crate::network::{Death, Host, between};

/// A period in which the first service of a site fails on some members.
#[derive(Debug)]
pub(super) struct Sickness {
    site: usize,
    members: Vec<usize>,
    during: Range<Instant>,
    /// Whether its processes exit. Otherwise they hang.
    crashes: bool,
    /// The tasks whose current process never passes a check.
    pub hung: BTreeSet<TaskKey>,
}

impl Sites {
    /// May add one episode, among the other faults or after them.
    pub(super) fn add_lasting_fault(&mut self, rng: &mut Prng, plan: &mut Vec<Planned>) {
        let calm = plan
            .iter()
            .map(|it| it.at + it.lasts)
            .fold(FIRST, Instant::max)
            + 20 * SECOND;
        let at = match rng.chance(300) {
            true => FIRST + between(rng, SECOND, calm.since(FIRST)),
            false => calm,
        };
        let (lasts, site) = (190 * SECOND, rng.below(self.all.len() as u64) as usize);
        let hosts = self.all[site].hosts.clone();
        let one = rng.below(hosts.len() as u64) as usize;
        // An update would fail on a sick member, and never converge.
        if self.phase == Phase::Operating || rng.chance(200) {
            let is_fatal = rng.chance(500);
            for host in hosts
                .iter()
                .copied()
                .filter(|it| is_fatal && *it != hosts[one])
            {
                let fault = Fault::Crash {
                    host,
                    death: Death::Machine,
                    wipe: false,
                };
                plan.push(Planned { at, lasts, fault });
            }
            return;
        }
        let is_everywhere = rng.chance(300);
        self.sickness = Some(Sickness {
            site,
            members: (0..hosts.len())
                .filter(|it| is_everywhere || *it == one)
                .collect(),
            during: at..at + lasts,
            crashes: rng.chance(500),
            hung: BTreeSet::new(),
        });
        if rng.chance(500) {
            let fault = Fault::Split {
                group: hosts,
                rest: (0..MASTERS).map(Host).collect(),
            };
            plan.push(Planned { at, lasts, fault });
        }
    }

    /// When the sickness ends.
    pub(super) fn cured(&self) -> Option<Instant> {
        self.sickness.as_ref().map(|it| it.during.end)
    }
}

impl Cluster {
    /// Makes the processes on sick members fail. Runs every second.
    pub(super) fn spread_sickness(&mut self) {
        let Some(Sites {
            sickness: Some(sickness),
            all,
            ..
        }) = &mut self.sites
        else {
            return;
        };
        let (now, site, mut failing) = (self.queue.now(), &mut all[sickness.site], Vec::new());
        let is_sick = sickness.during.contains(&now);
        // Until the fault begins, its only member is set to one that runs an instance.
        if let ([member], Some(service)) =
            (&mut sickness.members[..], site.picture.services.first())
            && now < sickness.during.start
            && let Some(task) = service.tasks.iter().find(|it| it.runs && !it.is_standby)
        {
            *member = task.member;
        }
        for host in sickness.members.iter().map(|at| site.hosts[*at]) {
            for process in self.agents[host.0 - MASTERS]
                .keeper
                .processes()
                .filter(|it| it.runs())
            {
                let task = &process.assignment;
                let is_own = task
                    .spec
                    .site_task()
                    .is_some_and(|it| it.service == site.services[0].id);
                if is_own && (is_sick || sickness.hung.contains(&task.key)) {
                    failing.push((host, task.key.clone(), process.run));
                }
            }
        }
        sickness.hung = failing.iter().map(|(_, task, _)| task.clone()).collect();
        // The site counts as disturbed for 10 s more, the longest backoff after a crash.
        if (sickness.during.start..sickness.during.end + 10 * SECOND).contains(&now)
            || !failing.is_empty()
        {
            (site.picture.disturbed, site.picture.damaged) = (now, now);
        }
        site.picture.healing.sick = sickness
            .members
            .iter()
            .copied()
            .filter(|_| is_sick)
            .collect();
        let (crashes, end) = (sickness.crashes, || End::Exit(Exit::Code(1)));
        for (host, task, run) in failing.into_iter().filter(|_| crashes) {
            self.keeper_does(
                host,
                Deed::Exit {
                    task,
                    run,
                    end: end(),
                },
            );
        }
    }

    /// Whether the process of a task fails its checks, so that its agent will stop it.
    pub(super) fn is_hung(&self, task: &TaskKey) -> bool {
        self.sites
            .iter()
            .flat_map(|it| &it.sickness)
            .any(|it| it.hung.contains(task))
    }

    pub(super) fn picture_healing(&self, site: &mut Site) {
        let agents = || site.hosts.iter().map(|host| &self.agents[host.0 - MASTERS]);
        let views = || agents().map(|agent| agent.machine.as_ref()?.site());
        let healing = &mut site.picture.healing;
        healing.sessions = agents()
            .map(|it| it.session().is_some() && self.leader().is_some())
            .collect();
        healing.takeovers = views().flatten().map(|view| view.takeovers).sum();
        let permits = views().map(|view| {
            view.is_some_and(|view| view.plan.services.iter().any(|it| it.minority_may_start))
        });
        let faults = views()
            .flatten()
            .flat_map(|view| Vec::from_iter(view.members.iter().flat_map(|it| it.faults.clone())));
        healing.unstable = faults.map(|it| it.subject).collect();
        let processes = views().flatten().flat_map(|view| {
            Vec::from_iter(view.services.iter().flat_map(|it| it.processes.clone()))
        });
        healing.standbys = processes
            .filter(|it| it.is_standby && it.state.is_active())
            .map(|it| it.task)
            .collect();
        healing.may_start_alone = permits.collect();
        healing.fits_anywhere = site
            .services
            .iter()
            .map(|it| matches!(it.shape, Shape::DynamicPort | Shape::Worker))
            .collect();
    }
}
