//! Logs and exports what changes in an agent's view of its site.

use shoal_site::{MemberState, ProcessView, State, View};
use shoal_telemetry::metrics::{catalogue, counter, gauge};

/// The standbys of the viewing member, each with its service.
fn own_standbys(view: &View) -> impl Iterator<Item = (&str, &ProcessView)> {
    let services = view.services.iter();
    let all = services.flat_map(|service| service.processes.iter().map(|one| (&*service.id, one)));
    all.filter(|(_, process)| process.is_standby && process.node == view.node)
}

/// Logs the members that went down or came back, and the takeovers that began or ended.
pub(crate) fn log(old: &View, new: &View) {
    let site = &new.plan.site;
    for member in &new.members {
        let before = old.members.iter().find(|own| own.node == member.node);
        let was_down = before.is_some_and(|own| own.state == MemberState::Down);
        match (was_down, member.state == MemberState::Down) {
            (false, true) => tracing::warn!(site, agent = member.name, "an agent of the site is down"),
            (true, false) => tracing::info!(site, agent = member.name, "an agent of the site is back"),
            (false, false) | (true, true) => {}
        }
    }
    for (service, standby) in own_standbys(new) {
        let mut before = own_standbys(old).filter(|(_, own)| own.task == standby.task);
        let (was_active, task) = (before.any(|(_, own)| own.state.is_active()), &standby.task);
        match (was_active, standby.state.is_active()) {
            (false, true) => tracing::warn!(site, service, task, "a standby takes over"),
            (true, false) => tracing::info!(site, service, task, "a standby stops serving"),
            (false, false) | (true, true) => {}
        }
    }
}

/// Sets the metrics of an agent in a site.
pub(crate) fn export(view: &View) {
    let members = view.members.iter();
    let down = members.filter(|one| one.state == MemberState::Down).count();
    gauge(&catalogue::SITE_MEMBERS, &["up"]).set((view.members.len() - down) as f64);
    gauge(&catalogue::SITE_MEMBERS, &["down"]).set(down as f64);
    let label = |state| match state {
        State::Preparing => "preparing",
        State::Idle => "idle",
        State::Starting | State::Unhealthy | State::Healthy | State::Restarting | State::Stopping => "serving",
    };
    for wanted in ["preparing", "idle", "serving"] {
        let standbys = own_standbys(view).filter(|(_, one)| label(one.state) == wanted);
        gauge(&catalogue::SITE_STANDBYS, &[wanted]).set(standbys.count() as f64);
    }
    counter(&catalogue::SITE_TAKEOVERS, &[]).absolute(view.takeovers);
}
