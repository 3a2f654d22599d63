//! The metrics of an agent in a site.

use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_site::fault::{Fault, Kind};
use shoal_site::{MemberState, State, View};

/// Sets them from its view.
pub(crate) fn export(view: &View) {
    let members = view.members.iter();
    let down = members.filter(|one| one.state == MemberState::Down).count();
    gauge(&catalogue::SITE_MEMBERS, &["up"]).set((view.members.len() - down) as f64);
    gauge(&catalogue::SITE_MEMBERS, &["down"]).set(down as f64);
    let label = |state| match state {
        State::Preparing => "preparing",
        State::Idle => "idle",
        State::Starting
        | State::Unhealthy
        | State::Healthy
        | State::Restarting
        | State::Stopping => "serving",
    };
    for wanted in ["preparing", "idle", "serving"] {
        let all = view.services.iter().flat_map(|service| &service.processes);
        let own = all.filter(|one| one.is_standby && one.node == view.node);
        let standbys = own.filter(|one| label(one.state) == wanted);
        gauge(&catalogue::SITE_STANDBYS, &[wanted]).set(standbys.count() as f64);
    }
    counter(&catalogue::SITE_TAKEOVERS, &[]).absolute(view.takeovers);
}

/// Sets the numbers of its own faults.
pub(crate) fn export_faults(faults: &[Fault]) {
    let label = |fault: &Fault| match fault.kind() {
        Kind::Unbound | Kind::Unselected | Kind::NoInstance | Kind::Unreachable => "port",
        Kind::JobPreparing | Kind::JobUnprepared | Kind::JobBlocked => "job",
        Kind::TaskFailing | Kind::VolumesUnavailable => "task",
    };
    for kind in ["port", "job", "task"] {
        let count = faults.iter().filter(|it| label(it) == kind).count();
        gauge(&catalogue::SITE_FAULTS, &[kind]).set(count as f64);
    }
}
