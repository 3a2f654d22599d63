//! Keeps the roles of the built-in frameworks equal to those in which they have pending work.

use std::collections::BTreeSet;

use shoal_api::call::FrameworkUpdate;
use shoal_api::constraint::OfferConstraints;
use shoal_api::limits::ROLES_PER_FRAMEWORK;
use shoal_api::{FrameworkId, Role, StreamId};
use shoal_offers::OffersCommand;

use super::{SERVICES_STREAM, services_framework};
use crate::ledger::apply::Applier;

impl Applier<'_> {
    /// Requests offers for services in exactly the roles that have pending instances.
    pub(crate) fn want_by_role(&mut self) {
        let waiting = self.state.services.roles_waiting(self.header.time);
        // Further roles follow once these are placed.
        let waiting: BTreeSet<Role> = waiting.into_iter().take(ROLES_PER_FRAMEWORK).collect();
        if waiting.is_empty() {
            self.want_offers(services_framework(), SERVICES_STREAM, true);
            return;
        }
        self.want_roles(services_framework(), SERVICES_STREAM, waiting);
    }

    /// Requests offers for a built-in framework in exactly these roles.
    pub(crate) fn want_roles(
        &mut self,
        framework: FrameworkId,
        stream: StreamId,
        waiting: BTreeSet<Role>,
    ) {
        self.join_roles(framework.clone(), stream, &waiting);
        let row = self.state.offers.framework(&framework);
        let asking = row.into_iter();
        let asking = asking.flat_map(|row| row.info.roles.difference(&row.suppressed));
        let idle = asking.filter(|role| !waiting.contains(*role));
        let idle: BTreeSet<Role> = idle.cloned().collect();
        if !idle.is_empty() {
            // This cannot fail: the framework has these roles, and its stream is permanent.
            let _ = self.offers(OffersCommand::Suppressed {
                framework: framework.clone(),
                stream,
                roles: idle,
            });
        }
        let _ = self.offers(OffersCommand::Revived {
            framework,
            stream,
            roles: waiting,
        });
    }

    /// Adds roles to a built-in framework. It keeps its old roles unless that would exceed the limit.
    fn join_roles(&mut self, framework: FrameworkId, stream: StreamId, wanted: &BTreeSet<Role>) {
        let Some(row) = self.state.offers.framework(&framework) else {
            return;
        };
        if wanted.is_subset(&row.info.roles) {
            return;
        }
        let mut info = (**row.info.content()).clone();
        let mut roles: BTreeSet<Role> = info.roles.union(wanted).cloned().collect();
        if roles.len() > ROLES_PER_FRAMEWORK {
            roles.clone_from(wanted);
        }
        info.suppressed = row.suppressed.intersection(&roles).cloned().collect();
        info.roles = roles;
        let update = FrameworkUpdate {
            info,
            constraints: OfferConstraints::default(),
        };
        // A change of roles alone is never refused.
        let _ = self.offers(OffersCommand::FrameworkUpdated {
            framework,
            stream,
            update: Box::new(update),
        });
    }
}
