//! Lists the sized volumes of stopped services, and moves them to the trash.

use shoal_api::ServiceId;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::ServiceRow;
use shoal_consequences::Change;
use shoal_master::{Request, State, View};
use shoal_serve_core::authorization;
use shoal_serve_core::review::made;
use shoal_v1::named_volumes::KeptVolume;

use super::named::describe;
use crate::v1::{Call, Outcome, allowed, done};

/// Those that the caller may see.
pub(super) fn list(call: &Call<'_>, view: &View) -> Vec<KeptVolume> {
    let (services, sight, mut all) = (&view.state.services, call.sight(), Vec::new());
    let stopped = services.volumes.stopped.iter();
    for (id, row) in stopped.filter(|(id, row)| sight.service(id, &row.spec)) {
        for (home, own) in services.homes_of(row.number).filter(|it| !it.1.doomed) {
            let place = describe(view, id.as_str(), own.agent, Vec::new());
            all.extend(row.spec.holding.volumes.iter().map(|volume| KeptVolume {
                service: id.to_string(),
                index: services.volumes.index_of_home(home),
                path: volume.path.to_string(),
                agent: place.agent.clone(),
                agent_id: place.agent_id.clone(),
                agent_status: place.agent_status.clone(),
            }));
        }
    }
    all
}

/// The stopped service with this id, and those that a definition with `sites` of this name had in each site.
pub(super) fn named<'a>(state: &'a State, name: &str) -> Vec<(&'a ServiceId, &'a ServiceRow)> {
    let all = state.services.volumes.stopped.iter().filter(|(id, row)| {
        let of_site =
            |site: &str| format!("{name}/{}", site.to_ascii_lowercase().replace('_', "-"));
        id.as_str() == name
            || row
                .spec
                .site()
                .is_some_and(|it| id.as_str() == of_site(&it.site))
    });
    all.collect()
}

/// Moves the volumes of these stopped services to the trash.
pub(super) async fn discard(
    call: &Call<'_>,
    view: &View,
    name: &str,
    stopped: &[(&ServiceId, &ServiceRow)],
) -> Outcome {
    let mut change = Change::default();
    for (id, row) in stopped {
        allowed(authorization::serve(
            &call.api.policy,
            call.caller,
            id,
            &row.spec,
        ))?;
        change.discarded.insert(ServiceId::clone(id));
    }
    let findings = call.check(view, change).await?;
    let homes = stopped
        .iter()
        .flat_map(|it| view.state.services.homes_of(it.1.number));
    let agent = homes.map(|it| it.1.agent).next();
    let removed = agent.map(|it| describe(view, name, it, Vec::new()));
    for (id, _) in stopped {
        let command = ServicesCommand::DiscardStopped(ServiceId::clone(id));
        done(&call.master.ask(Request::ChangeServices(command)).await)?;
    }
    Ok(made(removed.unwrap_or_default(), findings))
}
