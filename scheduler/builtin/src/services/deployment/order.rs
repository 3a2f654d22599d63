//! Stops native services before the dependencies that the same deployment removes.
//!
//! All rows are removed at once. The instances of a dependency *linger* until its step begins, or the deployment is
//! cancelled. The order of starts is in `gates`.

use crate::services::{ActionKind, Consequence, Services};

impl Services {
    /// Stops all lingering instances of a deployment that is cancelled.
    pub(super) fn stop_all_lingering(&mut self, deployment: u64, out: &mut Vec<Consequence>) {
        let row = self.deployments.get(&deployment).into_iter();
        let later = row.flat_map(|row| row.steps.iter().skip(row.current as usize + 1).flatten());
        for action in Vec::from_iter(later.filter(|it| it.kind == ActionKind::Stop).cloned()) {
            self.instances
                .stop_removed(&action.service, action.number, out);
        }
    }
}

#[cfg(test)]
mod tests;
