//! UPDATE_FRAMEWORK: atomically replaces a framework's info and offer constraints on its current stream.
//!
//! As in Mesos, constraints affect only new offers.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::FrameworkUpdate;
use shoal_api::notice::Notice;
use shoal_api::offer::Offer;
use shoal_api::{FrameworkId, FrameworkInfo, Role, StreamId};
use shoal_ledger::Sealed;

use crate::apply::frameworks::subscription::{check_constraints, check_info};
use crate::model::{Effect, FrameworkRow, Outcome, Refusal, Updated};
use crate::state::Offers;
use crate::state::offers::offer_ids;

impl Offers {
    pub(crate) fn update_framework(
        &mut self,
        framework: &FrameworkId,
        stream: StreamId,
        update: FrameworkUpdate,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let before = self.check_stream(framework, stream)?.clone();
        let FrameworkUpdate {
            mut info,
            constraints,
        } = update;
        info.id = Some(framework.clone());
        check_info(&info)?;
        check_unchanged(&before.info, &info)?;
        check_constraints(&info.roles, &constraints)?;
        let revived: BTreeSet<Role> = before
            .suppressed
            .difference(&info.suppressed)
            .cloned()
            .collect();
        let suppressed = info
            .suppressed
            .difference(&before.suppressed)
            .cloned()
            .collect();
        let changed = FrameworkInfo {
            suppressed: before.info.suppressed.clone(),
            ..info.clone()
        } != **before.info.content();
        let row = FrameworkRow {
            suppressed: info.suppressed.clone(),
            info: Sealed::new(Arc::new(info)),
            ..before
        };
        let info = Arc::clone(row.info.content());
        self.frameworks.insert(framework, row);
        self.frameworks.set_constraints(framework, constraints);
        self.frameworks
            .notify(framework, effects, |_| Notice::Changed(Arc::clone(&info)));
        let has_left_role = |offer: &Offer| !info.roles.contains(&offer.role);
        for id in offer_ids(self.offers_of(framework), has_left_role) {
            self.rescind_one(id, effects);
        }
        let revived: BTreeSet<Role> = revived.intersection(&info.roles).cloned().collect();
        if !revived.is_empty() {
            effects.push(Effect::Revived {
                framework: framework.clone(),
                roles: revived.clone(),
            });
        }
        effects.push(Effect::framework_changed(framework));
        Ok(Outcome::Updated(Updated {
            info: changed,
            suppressed,
            revived: revived.into_iter().collect(),
        }))
    }
}

/// Rejects changes to immutable fields. The API layer compares the fields that are opaque to the ledger.
fn check_unchanged(before: &FrameworkInfo, after: &FrameworkInfo) -> Result<(), Refusal> {
    let invalid = |why: String| {
        let text = format!("FrameworkInfo update is not valid: {why}");
        Err(Refusal::InvalidUpdate(Arc::from(text)))
    };
    if before.principal != after.principal {
        return invalid("Changing framework's principal is not allowed.".to_owned());
    }
    if before.user != after.user {
        return invalid(format!(
            "Updating 'FrameworkInfo.user' is unsupported; attempted to update from '{}' to '{}'",
            before.user, after.user
        ));
    }
    Ok(())
}
