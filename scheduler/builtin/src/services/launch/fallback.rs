//! Adds the previous release to the launch of a site service's task, so that its agent can roll back alone.
//!
//! The previous release must fit into what the task holds, because no agent allocates anything.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::Launch;
use shoal_api::network::Outside;
use shoal_api::overrides::{Fallback, Override};
use shoal_api::{AgentInfo, FormatLevel, Resources, ServiceId, ServiceSpec, TaskSpec, Timestamp};

use super::{Definition, networks};
use crate::services::volumes::carry;
use crate::services::{Moment, ServiceRow, Services, VersionRow, level2};

/// What the tasks of one definition get for local overrides.
#[derive(Clone, Copy, Debug)]
pub struct Delegation<'a> {
    release: i64,
    previous: Option<(Timestamp, &'a VersionRow)>,
    known: Option<&'a Override>,
    delay: Duration,
    level: FormatLevel,
}

impl Services {
    /// The delegation for a configuration of a service. `None` without a site, and below format level 3.
    pub fn delegation(
        &self,
        (id, row): (&ServiceId, &ServiceRow),
        configured: Timestamp,
        now: Moment,
    ) -> Option<Delegation<'_>> {
        row.goal
            .definition(configured)
            .site()
            .filter(|_| !level2::lacks_overrides(now.level))?;
        Some(Delegation {
            release: self.definitions.release_of(id, configured),
            previous: self.previous(id, configured, now.time),
            known: self.sites.known_override(row.number),
            delay: row.delay.until.since(now.time),
            level: now.level,
        })
    }
}

/// The launch that `build` makes of a definition and its ports, with a [`Fallback`] in each task.
pub(crate) fn launch(
    definition: Definition<'_>,
    ports: &[u16],
    agent: &AgentInfo,
    build: impl Fn(Definition<'_>, &[u16]) -> Option<Launch>,
) -> Option<Launch> {
    let mut launch = build(definition, ports)?;
    let delegation = definition
        .delegation
        .filter(|_| !level2::lacks_overrides(FormatLevel::of_agent(&agent.version)));
    let Some(delegation) = delegation else {
        return Some(launch);
    };
    let previous = delegation.previous.ok_or_else(String::new);
    let previous = previous.and_then(|(version, row)| {
        let fitted = check(&row.spec, definition.spec, delegation.level).and_then(|()| {
            let ports = fit_ports(&row.spec, definition.spec, ports)?;
            let built = build(
                Definition {
                    spec: &row.spec,
                    version,
                    volumes: None,
                    ..definition
                },
                &ports,
            );
            let built =
                tasks(&mut built.ok_or("needs more resources than the task holds")?).to_vec();
            built
                .iter()
                .zip(&*tasks(&mut launch))
                .try_for_each(|(old, new)| check_task(old, new))?;
            Ok(built)
        });
        fitted.map_err(|why| format!("the previous version {why}"))
    });
    for (at, task) in tasks(&mut launch).iter_mut().enumerate() {
        let mut fallback = Fallback {
            release: delegation.release,
            delay_ms: if task.is_standby() {
                0
            } else {
                delegation.delay.as_nanos().div_ceil(1_000_000) as u64
            },
            known: delegation.known.cloned(),
            ..Fallback::default()
        };
        match &previous {
            Ok(all) => {
                let (old, is_delayed) = (all.get(at)?, fallback.delay_ms > 0);
                fallback.previous = postcard::to_vec(old).ok()?.into();
                // The previous version can reuse the task's files only if the URIs match and the task has fetched
                // them. A task that waits for its restart backoff has not.
                fallback.has_own_files =
                    old.uris() != task.uris() || (is_delayed && !old.uris().is_empty());
            }
            Err(why) => fallback.obstacle.clone_from(why),
        }
        Arc::make_mut(task).demands.push(fallback.into());
    }
    Some(launch)
}

pub(crate) fn tasks(launch: &mut Launch) -> &mut [Arc<TaskSpec>] {
    match launch {
        Launch::Task { spec, .. } | Launch::TaskIn { spec, .. } => std::slice::from_mut(spec),
        Launch::Hosted(pod) => &mut pod.tasks,
        Launch::Invalid { .. } | Launch::InvalidGroup { .. } | Launch::Unauthorized { .. } => {
            &mut []
        }
    }
}

fn check(old: &ServiceSpec, new: &ServiceSpec, level: FormatLevel) -> Result<(), String> {
    let containers =
        |spec: &ServiceSpec| Vec::from_iter(spec.containers().iter().map(|it| it.name.clone()));
    let networks = |spec: &ServiceSpec| {
        let all = spec
            .private_networks()
            .into_iter()
            .flat_map(|it| &it.networks);
        BTreeSet::from_iter(all.map(|it| it.name.clone()))
    };
    let differences = [
        (
            old.site().map(|it| &it.site) != new.site().map(|it| &it.site),
            "did not run in this site",
        ),
        (containers(old) != containers(new), "has other sidecars"),
        (
            old.holding.volumes != new.holding.volumes,
            "has other persistent volumes",
        ),
        (networks(old) != networks(new), "has other private networks"),
    ];
    if let Some((_, why)) = differences.into_iter().find(|(differs, _)| *differs) {
        return Err(why.to_owned());
    }
    if let Some(gain) = carry::gains(old, new, level).first() {
        return Err(format!("does not mount the volume {}", gain.name));
    }
    let fits = |old: &Resources, new: &Resources| match new.contains(old) {
        true => Ok(()),
        false => Err(format!("needs {old}, but the task holds {new}")),
    };
    fits(&old.task.resources, &new.task.resources)?;
    let mut pairs = old.containers().iter().zip(new.containers());
    pairs.try_for_each(|(old, new)| fits(&old.task.resources, &new.task.resources))
}

fn check_task(old: &TaskSpec, new: &TaskSpec) -> Result<(), String> {
    // Only the exports of the current release are known to be allowed.
    for mount in shoal_api::nfs::mounts(&old.demands) {
        if !shoal_api::nfs::mounts(&new.demands)
            .any(|it| it.export == mount.export && (mount.read_only || !it.read_only))
        {
            return Err(format!(
                "needs the NFS export {}, which the task does not hold",
                mount.export
            ));
        }
    }
    let mut mounts = old.named_volumes().iter();
    match mounts.find(|mount| new.named_volumes().iter().all(|it| it.name != mount.name)) {
        Some(mount) => Err(format!(
            "needs the volume {}, which the task does not hold",
            mount.name
        )),
        None => Ok(()),
    }
}

/// The ports of `old` out of those that `new` has got. Routes find a port by its name, so the names must match.
fn fit_ports(old: &ServiceSpec, new: &ServiceSpec, ports: &[u16]) -> Result<Vec<u16>, String> {
    let mut held = Vec::from_iter(
        new.ports
            .iter()
            .zip(ports)
            .filter(|(it, _)| it.has_host_port()),
    );
    let fitted = old.ports.iter().map(|wanted| {
        let at = held.iter().position(|(it, _)| it.name == wanted.name);
        match (wanted.outside(), at.map(|at| *held.remove(at).1)) {
            (Outside::Nothing, _) => Ok(networks::inside(wanted, wanted.port)),
            (Outside::Any, Some(port)) => Ok(port),
            (Outside::Number(fixed), Some(port)) if fixed == port => Ok(port),
            (Outside::Number(fixed), _) => {
                Err(format!("needs port {fixed}, which the task does not hold"))
            }
            (Outside::Any, None) => {
                let name = wanted.name.as_deref().unwrap_or_default();
                Err(format!(
                    "needs a port named '{name}', which the task does not hold"
                ))
            }
        }
    });
    fitted.collect()
}
