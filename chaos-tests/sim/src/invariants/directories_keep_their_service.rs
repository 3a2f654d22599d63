//! Source: docs/how-to/volumes.md. Once a service with `stay_on_agent` has started on an agent, it is placed on no other
//! until that agent is gone, even if it is removed and created again. It never runs twice on the directory.

use shoal_api::{AgentId, InstanceId, ServiceId};
use shoal_builtin::services::Fate;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "a service stays with its host directory";
/// The service that has the key.
pub const SERVICE: &str = "/archive";

#[derive(Debug, Default)]
pub(super) struct DirectoriesKeepTheirService {
    /// The first instance that was seen running, and its agent.
    started: Option<(InstanceId, AgentId)>,
    /// The instances up to this number were created before the first one ran, and may have been
    /// placed anywhere.
    earlier: u64,
}

impl Invariant for DirectoriesKeepTheirService {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Restored(_) = fact {
            self.started = None;
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let (services, offers) = (&state.services, &state.offers);
        self.started
            .take_if(|(_, agent)| offers.agent(*agent).is_none() && !offers.is_down(*agent));
        let row = services.service(&ServiceId::new(SERVICE)?);
        let instances = row.iter().flat_map(|it| services.instances_of(it.number));
        let placed = Vec::from_iter(instances.filter_map(|(id, it)| Some((id, it.placed()?))));
        if let [(id, only)] = placed[..]
            && self.started.is_none()
            && only.serves()
            && only.fate == Fate::Stays
            && services.hold().is_none()
        {
            (self.started, self.earlier) =
                (Some((id, only.agent)), services.counters.last_instance());
        }
        let Some((first, agent)) = self.started else {
            return Ok(());
        };
        let later = Vec::from_iter(placed.iter().filter(|(id, _)| id.number > self.earlier));
        if let Some((id, own)) = later.iter().find(|(_, it)| it.agent != agent) {
            return Err(format!(
                "{id:?} is placed on {}, but {first:?} has started on {agent}",
                own.agent
            ));
        }
        match later[..] {
            [(one, _), (other, _), ..] => Err(format!("{one:?} and {other:?} share the directory")),
            [] | [_] => Ok(()),
        }
    }
}
