//! UPDATE_WEIGHTS. The allocator applies the weights.

use shoal_api::{OfferId, Role, Weight};

use crate::limits;
use crate::model::{Effect, Outcome, Refusal, WeightRow};
use crate::state::Offers;

impl Offers {
    /// The weights that operators have set, in order of role.
    pub fn weights(&self) -> impl Iterator<Item = (&Role, Weight)> {
        self.weights.iter().map(|(role, row)| (role, row.weight))
    }

    /// Sets weights. A change to a role in use rescinds all offers, so that the next ones follow it. Source: Mesos.
    pub(crate) fn update_weights(
        &mut self,
        weights: &[(Role, Weight)],
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let new = weights
            .iter()
            .filter(|(role, _)| !self.weights.contains(role));
        if self.weights.len() + new.count() > limits::WEIGHTS {
            return Err(Refusal::too_many("weights of roles", limits::WEIGHTS));
        }
        let mut moved = false;
        for (role, weight) in weights {
            let row = WeightRow { weight: *weight };
            let before = self.weights.insert(role.clone(), row);
            let before = before.map_or(Weight::ONE, |row| row.weight);
            moved |= before != *weight && self.is_subscribed(role);
        }
        if moved {
            let all: Vec<OfferId> = self.offers.iter().map(|(id, _)| *id).collect();
            for id in all {
                self.rescind_one(id, effects);
            }
        }
        effects.push(Effect::RolesChanged);
        Ok(Outcome::Done)
    }

    /// Whether any framework has this role or a descendant of it.
    fn is_subscribed(&self, role: &Role) -> bool {
        let below = |own: &Role| own == role || shoal_api::terms::is_below(own, role);
        let mut frameworks = self.frameworks.iter();
        frameworks.any(|(_, row)| row.info.roles.iter().any(below))
    }
}
