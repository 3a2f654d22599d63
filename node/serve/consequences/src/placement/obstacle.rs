//! The wording of the reasons that keep a task off an agent.

use shoal_api::Amount;
use shoal_builtin::extension::site;
use shoal_builtin::placement::{Needs, Obstacle, Scope, VolumeState};
use shoal_spec::export;

/// The `kind` of a reason in the API.
pub fn kind(obstacle: &Obstacle) -> &str {
    match obstacle {
        Obstacle::Mismatch(_) | Obstacle::Crowded(_) | Obstacle::AssignedElsewhere => "constraint",
        Obstacle::Remote => "region",
        Obstacle::Confined => "site",
        Obstacle::Outdated => "version",
        Obstacle::HostPid => "permission",
        Obstacle::Platform(_) => "platform",
        Obstacle::NoSubnet => "subnet",
        Obstacle::Unavailable(_) => "agent_state",
        Obstacle::Occupied => "occupied",
        Obstacle::Short(_, name, _) => name,
        Obstacle::Port(..) | Obstacle::ValuesTaken => "ports",
        Obstacle::NoDisk
        | Obstacle::VolumesElsewhere
        | Obstacle::NamedVolume(..)
        | Obstacle::HostDirectory => "volumes",
        Obstacle::Offered => "offered",
    }
}

/// The message for a group of agents, of which the best has `most`.
pub fn describe(
    obstacle: &Obstacle,
    needs: &Needs<'_>,
    most: Amount,
    is_every_agent: bool,
) -> String {
    // The constraint that `site` implies is shown like the key.
    let constraint = |at: &usize| {
        let text = export::constraint(&needs.constraints[*at]).to_string();
        text.replacen(site::FIELD, "site", 1)
    };
    let role = &needs.role;
    match obstacle {
        Obstacle::Mismatch(at) => format!("constraint `{}` does not match", constraint(at)),
        Obstacle::Crowded(at) => {
            format!("constraint `{}` allows no further instance", constraint(at))
        }
        Obstacle::Remote => {
            "outside the masters' region, and no constraint selects a region".to_owned()
        }
        Obstacle::Confined => "the agent accepts only work that names its `site`".to_owned(),
        Obstacle::Outdated => "the agent's version is too old for this definition".to_owned(),
        Obstacle::HostPid => "`pid = \"host\"` needs an agent with `allow_privileged`".to_owned(),
        Obstacle::Platform(names) => format!("the image is built for {names}, which the agent cannot run"),
        Obstacle::NoSubnet => {
            "the range of private networks has no subnet left for the agent; widen it with `shoal networks set-range`".to_owned()
        }
        Obstacle::Unavailable(why) => format!("the agent is {}", why.as_str()),
        Obstacle::Occupied => "an instance already runs there".to_owned(),
        Obstacle::Short(scope, name, needed) => {
            let (needed, most) = (quantity(name, *needed), with_unit(name, most));
            match scope {
                Scope::Total if is_every_agent => {
                    format!("needs {needed}, the largest agent has {most}")
                }
                Scope::Total => {
                    format!("needs {needed}, the largest of these agents has {most}")
                }
                Scope::Role => {
                    format!("needs {needed}, reservations leave at most {most} to role `{role}`")
                }
                Scope::Free => format!("needs {needed}, at most {most} free"),
            }
        }
        Obstacle::Port(Scope::Total, port) => {
            format!("host port {port} is outside the agent's port ranges")
        }
        Obstacle::Port(Scope::Role, port) => {
            format!("host port {port} is not available to role `{role}`")
        }
        Obstacle::Port(Scope::Free, port) => format!("host port {port} is in use"),
        Obstacle::ValuesTaken => "a requested range or set is not free".to_owned(),
        Obstacle::AssignedElsewhere => "the instance must start on another agent".to_owned(),
        Obstacle::NoDisk => "no free disk matches the type and size of a volume".to_owned(),
        Obstacle::VolumesElsewhere => "the instance's volumes are on another agent".to_owned(),
        Obstacle::NamedVolume(name, state) => format!("the volume {name} {}", volume_state(state)),
        Obstacle::HostDirectory => {
            let paths = needs.service.iter().flat_map(|it| it.host_directories());
            format!(
                "the data in the host directory {:.200} is on another agent; to start without it, set \
                 `stay_on_agent = false`",
                Vec::from_iter(paths).join(", ")
            )
        }
        Obstacle::Offered => {
            "the free resources are offered to another framework; see `shoal offers`".to_owned()
        }
    }
}

fn volume_state(state: &VolumeState) -> String {
    let text = match state {
        VolumeState::Elsewhere => "is on another agent; see `shoal volumes`",
        VolumeState::Locked => "is being moved or restored",
        VolumeState::Absent => {
            "is on an agent that is down or gone; if it is gone, run `shoal volumes restore` for a snapshot, \
             `shoal backup restore` for an off-site backup, or `shoal volumes remove` to start empty"
        }
        VolumeState::OverLimit => {
            "would exceed the limit of named volumes; run `shoal volumes remove`"
        }
        VolumeState::Reconnecting => {
            "is not created yet, because agents that joined after the restored backup may have it, and are reconnecting"
        }
        VolumeState::Unreported(agent) => &format!(
            "may be on agent {agent}, which has not reported its volumes since the restore; start or upgrade that \
             agent, exclude it with a constraint, or run `shoal gone {agent}`"
        ),
        VolumeState::Unidentified(agent, id) => &format!(
            "may be the directory {id} under `volumes` on agent {agent}, which the restored cluster cannot adopt; \
             move it away, restart that agent, and run `shoal volumes import` if you need its data"
        ),
    };
    text.to_owned()
}

fn with_unit(resource: &str, amount: Amount) -> String {
    match resource {
        "mem" | "disk" => format!("{amount} MiB"),
        _ => amount.to_string(),
    }
}

/// An amount of a resource, such as `64 MiB memory` or `2 CPUs`.
pub fn quantity(resource: &str, amount: Amount) -> String {
    let plural = if Amount::from_f64(1.0) == Some(amount) {
        ""
    } else {
        "s"
    };
    match resource {
        "cpus" => format!("{amount} CPU{plural}"),
        "gpus" => format!("{amount} GPU{plural}"),
        "ports" => format!("{amount} host port{plural}"),
        "mem" => format!("{amount} MiB memory"),
        _ => format!("{} {resource}", with_unit(resource, amount)),
    }
}
