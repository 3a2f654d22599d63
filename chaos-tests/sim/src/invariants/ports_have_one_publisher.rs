//! Source: docs/how-to/publish.md. An agent forwards a published port to one service.

use shoal_publishing::exposure::exposures;

use super::{Fact, Invariant};
use crate::cluster::controllers::records::{WEB_PORT, is_member, web};

/// The name in reports.
pub const NAME: &str = "a rollout publishes no port of another service";

#[derive(Debug)]
pub(super) struct PortsHaveOnePublisher;

impl Invariant for PortsHaveOnePublisher {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let (Fact::Ledger { state, .. } | Fact::Restored(state)) = fact else {
            return Ok(());
        };

        let mut members = state
            .services
            .services()
            .filter(|(id, _)| is_member(id.as_str()));
        let found = members.find(|(_, row)| {
            exposures(&row.spec)
                .values()
                .any(|it| it.publish == Some(WEB_PORT))
        });
        match found.filter(|_| web(state).is_some()) {
            Some((id, _)) => Err(format!("{id} publishes port {WEB_PORT}")),
            None => Ok(()),
        }
    }
}
