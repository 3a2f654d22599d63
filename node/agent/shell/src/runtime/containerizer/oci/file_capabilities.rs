//! Decides whether the file capabilities of a task's image take effect.
//!
//! They need a task without `no_new_privs`, whose root the keeper then mounts without `nosuid`. An image has no setuid
//! files, and volumes stay `nosuid`. Every other task with an image has both restrictions.

use shoal_api::isolation::CapabilitySet;
use shoal_keeper::protocol::{Capabilities, Confinement, Seclusion};

use crate::runtime::capabilities::has_capability;
use crate::runtime::isolators::selection::IsolatorSet;
use crate::settings::isolation::Isolator;

/// A task with an image.
#[derive(Clone, Copy, Debug)]
pub struct Task {
    /// The union of the image's file capabilities.
    pub in_image: CapabilitySet,
    /// Whether it starts as root.
    pub is_root: bool,
    /// Whether the task or its framework names a user other than root. Otherwise the image could have chosen root, so
    /// its capabilities are no escalation.
    pub has_own_user: bool,
}

impl Task {
    /// Sets `no_new_privs`, or the bounding set within which file capabilities take effect.
    pub fn confine(
        self,
        isolators: &IsolatorSet,
        confinement: &mut Confinement,
        seclusion: &mut Seclusion,
    ) {
        let is_forbidden = isolators.is_requested(Isolator::Privileges)
            || isolators.has(Isolator::Landlock)
            || !seclusion.filter.is_empty();
        let is_enabled =
            self.gains(seclusion.capabilities) && !is_forbidden && has_capability("SETPCAP");
        confinement.no_new_privileges = !is_enabled;
        if is_enabled && !self.is_root {
            seclusion.capabilities.get_or_insert(Capabilities {
                bounding: self.in_image.0,
                effective: None,
            });
        }
    }

    /// Whether a file may grant a capability that the task's programs do not all have.
    fn gains(self, configured: Option<Capabilities>) -> bool {
        let allowed = match configured {
            Some(sets) => sets.bounding & !sets.effective.unwrap_or(0),
            None if self.has_own_user => 0,
            None => u64::MAX,
        };
        self.in_image.0 & allowed != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_grants_no_more_than_the_task_may_have() {
        let sets = |bounding, effective| {
            Some(Capabilities {
                bounding,
                effective,
            })
        };
        for (in_image, has_own_user, configured, expected) in [
            (0b10, false, None, true),
            (0, false, None, false),
            (0b10, true, None, false),
            (0b10, true, sets(0b11, None), true),
            (0b10, false, sets(0b01, None), false),
            (0b10, false, sets(0b10, Some(0b10)), false),
        ] {
            let task = Task {
                in_image: CapabilitySet(in_image),
                is_root: false,
                has_own_user,
            };
            assert_eq!(task.gains(configured), expected, "{task:?} {configured:?}");
        }
    }
}
