//! The operator inside each site: restarts, rolls back, suspends and resumes one service, of which masters also roll out
//! releases that crash. That service has its own invariant, because it is meant to have outages.

use std::time::Duration;

use shoal_agent::{Input, OverrideInput, OverrideOutput};
use shoal_api::overrides::{Action, Command};
use shoal_api::{Feature, Instant, ServiceSpec};
use shoal_builtin::services::Wanted;
use shoal_master::Request;

use super::{FIRST, Phase, SECOND, Service, Site};
use crate::cluster::builtin::any;
use crate::cluster::processes::Script;
use crate::cluster::services::change;
use crate::cluster::{Cluster, MASTERS};
use crate::invariants::{Fact, OverriddenProcess};
use crate::network::Host;

/// The name of that service.
pub(super) const SERVICE: &str = "menu";
/// The chances of a command and of a release in each site and second, per mille.
const COMMANDS: u16 = 20;
const RELEASES: u16 = 15;
/// A member that receives the first member's notes for this long has stored their overrides.
const HEARS_WITHIN: Duration = Duration::from_secs(13);

/// The last local command in a site. All commands go to the site's first member.
#[derive(Debug)]
pub(super) struct Issued {
    action: Action,
    at: Instant,
    /// The release that the command applies to, once the command is acknowledged.
    release: Option<i64>,
    /// The newest release that masters had at the time of the command, or 0 if overrides do not cover it yet.
    queued: i64,
    /// For each member, the time by which it has certainly received the command. A future time is
    /// postponed while the link is down.
    heard: Vec<Instant>,
}

impl Issued {
    fn new(action: Action, at: Instant, queued: i64) -> Issued {
        Issued {
            action,
            at,
            release: None,
            queued,
            heard: Vec::new(),
        }
    }
}

impl Service {
    pub(super) fn is_controlled_locally(&self) -> bool {
        self.id.as_str().ends_with(SERVICE)
    }
}

impl Site {
    fn controlled(&self) -> Option<&Service> {
        self.services.iter().find(|it| it.is_controlled_locally())
    }
}

impl Cluster {
    /// Runs every second. After the faults, masters clear the override and repair the release.
    pub(super) fn control_locally(&mut self, number: usize) -> Option<Request> {
        self.check_override(number);
        let (now, services, sites) = (
            self.queue.now(),
            &self.newest.1.services,
            self.sites.as_mut()?,
        );
        let (site, rng) = (&mut sites.all[number], &mut sites.rng);
        let service = site.controlled()?;
        let (id, good) = (service.id.clone(), service.spec.task.command.clone());
        let row = services.service(&id).filter(|_| now >= FIRST)?;
        let release = |command| {
            let mut spec = ServiceSpec::clone(&row.spec);
            (spec.config, spec.task.command) = (spec.config + 1, command);
            change(&id, Some(row), Wanted::Spec(Box::new(spec)))
        };
        if sites.phase != Phase::Operating {
            site.issued = None;
            let clear = services.lift_override(
                &id,
                Action::Clear,
                "ops",
                self.hosts.calendar(Host(0), now),
            );
            let is_bad = row.spec.task.command != good;
            return clear
                .or(is_bad.then(|| release(good)))
                .map(Request::ChangeServices);
        }
        if rng.chance(RELEASES) {
            let is_bad = rng.chance(400) && !site.toggles_sidecars;
            let crash = Script {
                runs: 8 * SECOND,
                code: 1,
                stubborn: false,
            };
            sites
                .log
                .push((now, format!("{id} gets a release, bad: {is_bad}")));
            return Some(Request::ChangeServices(release(if is_bad {
                crash.command()
            } else {
                good
            })));
        }
        let host = site.hosts[0];
        if rng.chance(COMMANDS) && self.agents[host.0 - MASTERS].machine.is_some() {
            use Action::{Clear, Restart, Resume, Rollback, Suspend};
            let action = any(rng, [Restart, Rollback, Rollback, Suspend, Resume, Clear]);
            let covers_queued = self.newest.1.level().supports(Feature::RecordedOverrides);
            let queued = covers_queued.then_some(row.configured.as_nanos());
            site.issued = Some(Issued::new(action, now, queued.unwrap_or(0)));
            let command = Command {
                service: id.to_string(),
                action,
                by: "root".to_owned(),
            };
            self.step_agent(
                host,
                Input::Override(OverrideInput::Command(now.as_nanos(), command)),
            );
        }
        None
    }

    pub(in crate::cluster) fn override_output(&mut self, host: Host, output: OverrideOutput) {
        match output {
            OverrideOutput::Prefetch(spawn) => {
                if spawn
                    .assignment
                    .spec
                    .fallback()
                    .is_some_and(|it| it.is_active)
                {
                    self.step_agent(
                        host,
                        Input::Override(OverrideInput::Prefetched(spawn.task, Ok(()))),
                    );
                }
            }
            OverrideOutput::Answer(number, Ok(())) => _ = self.override_acknowledged(host, number),
            OverrideOutput::Answer(_, Err(refusal)) => self.log(&refusal.to_string()),
        }
    }

    fn override_acknowledged(&mut self, host: Host, command: u64) -> Option<()> {
        let (now, sites) = (self.queue.now(), self.sites.as_mut()?);
        let number = sites.position(host)?.0;
        let (site, view) = (
            &mut sites.all[number],
            self.agents[host.0 - MASTERS].machine.as_ref()?.site()?,
        );
        let service = view.services.iter().find(|it| it.id.ends_with(SERVICE))?;
        let issued = site
            .issued
            .as_mut()
            .filter(|it| it.at.as_nanos() == command)?;
        issued.release = Some(service.overridden.as_ref().map_or(0, |it| it.release));
        issued.heard = vec![now + HEARS_WITHIN; site.hosts.len()];
        issued.heard[0] = now + SECOND;
        sites.overrides += 1;
        sites.log.push((
            now,
            format!("local {} of {}", issued.action.as_str(), service.id),
        ));
        Some(())
    }

    /// Shows the invariant each process on a member that has heard of the last command.
    fn check_override(&mut self, number: usize) -> Option<()> {
        let (now, services, sites) = (
            self.queue.now(),
            &self.newest.1.services,
            self.sites.as_mut()?,
        );
        let site = &mut sites.all[number];
        let id = site.controlled()?.id.clone();
        let (issued, members) = (site.issued.as_mut()?, &site.picture.members);
        let (action, at, release) = (issued.action, issued.at, issued.release?);
        let queued = issued.queued;
        // A new release ends a suspension, so the old standbys may start again.
        let frees_standbys = action == Action::Suspend
            && services
                .versions(&id)
                .any(|(_, it)| it.configured.as_nanos() > release);
        let (mut running, mut processes) = (Vec::new(), 0);
        for ((member, heard), host) in members.iter().zip(&mut issued.heard).zip(&site.hosts) {
            let agent = &self.agents[host.0 - MASTERS];
            let is_own = |task: &shoal_api::task::Assignment| {
                task.spec.site_task().is_some_and(|it| it.service == id)
            };
            let tasks = agent.machine.iter().flat_map(|it| it.running_tasks());
            processes += tasks.filter(|(task, ..)| is_own(task)).count() as u32;
            let is_linked = member.hears[0]
                && member.up_since.is_some()
                && (*host == site.hosts[0] || now.since(member.last_note[0]) < 5 * SECOND);
            if now < *heard && !is_linked {
                *heard = now + HEARS_WITHIN;
            }
            let Some(up) = member.up_since.filter(|_| *heard <= now) else {
                continue;
            };
            for task in agent
                .keeper
                .processes()
                .filter(|it| it.runs())
                .map(|it| &it.assignment)
            {
                let started = sites
                    .started
                    .get(&task.key)
                    .filter(|_| is_own(task) && !(frees_standbys && task.spec.is_standby()));
                running
                    .extend(started.map(|started| {
                        (task.clone(), *started, *heard, now.since(up.max(*heard)))
                    }));
            }
        }
        for (ref task, started, heard, has_known) in running {
            self.tell(&Fact::Overridden(OverriddenProcess {
                action,
                release,
                queued,
                issued: at,
                heard,
                has_known,
                processes,
                task,
                started,
            }));
        }
        Some(())
    }

    /// An override that a member still follows, although masters have cleared all that they know.
    pub(super) fn uncleared_override(&self) -> Option<String> {
        let mut views = self
            .agents
            .iter()
            .filter_map(|it| it.machine.as_ref()?.site());
        views.find_map(|view| {
            let left = view
                .services
                .iter()
                .find(|it| it.overridden.is_some() || it.behind > 0)?;
            Some(format!("{} is still overridden", left.id))
        })
    }
}
