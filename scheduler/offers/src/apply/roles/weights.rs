//! UPDATE_WEIGHTS. The allocator applies the weights.

use shoal_api::{Role, Weight};

use crate::limits;
use crate::model::{Effect, Outcome, Refusal, WeightRow};
use crate::state::Offers;
use crate::state::offers::offer_ids;

impl Offers {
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
            moved |= before != *weight && self.frameworks.is_subscribed(role);
        }
        if moved {
            for id in offer_ids(self.offers(), |_| true) {
                self.rescind_one(id, effects);
            }
        }
        effects.push(Effect::RolesChanged);
        Ok(Outcome::Done)
    }
}
