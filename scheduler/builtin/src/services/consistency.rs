//! The invariants between the tables of the services module.

use shoal_ledger::{Module, Violation};

use super::Services;

impl Services {
    pub(super) fn check_tables(&self) -> Result<(), Violation> {
        let violation = |invariant, detail| {
            Err(Violation {
                module: Services::NUMBER,
                invariant,
                detail,
            })
        };
        let of_part = self.definitions.violation().or(self.instances.violation());
        if let Some((invariant, detail)) = of_part.or(self.volumes.violation()) {
            return violation(invariant, detail);
        }
        let mut scales = self.scales.iter();
        if let Some((number, _)) = scales.find(|(id, _)| !self.definitions.has_number(id)) {
            return violation("autoscaling rows have a service", format!("{number}"));
        }
        let mut retries = self.retries.iter();
        if let Some((number, _)) = retries.find(|(id, _)| !self.definitions.has_number(id)) {
            return violation("retries have a service", format!("{number}"));
        }
        for (id, row) in self.instances.iter().filter(|it| it.1.is_pending()) {
            let service = self.numbered(id.service);
            if !service.is_some_and(|service| self.indexes.wants(service, row.configured)) {
                return violation(
                    "pending instances have a current configuration",
                    format!("{id:?}"),
                );
            }
        }
        let mut tenants = self.volumes.homes().filter_map(|(_, row)| row.tenant);
        if let Some(id) = tenants.find(|id| !self.instances.contains(id)) {
            return violation("volumes are used by existing instances", format!("{id:?}"));
        }
        if let Some(deployment) = self.stray_gate() {
            return violation(
                "gates belong to running deployments",
                format!("{deployment}"),
            );
        }
        if let Some(service) = self.stray_directories() {
            return violation("host directories have owners", format!("{service}"));
        }
        if let Some(service) = self.stray_stopped() {
            return violation("stopped services do not exist", format!("{service}"));
        }
        match self.stray_index_row() {
            Some(owner) => violation("index rows have owners", owner),
            None => Ok(()),
        }
    }
}
