//! The quota configuration and its validation. Messages follow Mesos.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use shoal_api::{Amounts, Quota, Role, Value};
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::limits;
use crate::model::{QuotaRow, Refusal};
use crate::resources::{display, exceeded, short_of};
use crate::state::agents::Agents;
use crate::state::section::{QUOTAS, VERSION};

/// The quotas of top-level roles: at most [`limits::QUOTAS`], and none of them the default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Quotas {
    rows: Table<Role, QuotaRow>,
}

impl Deref for Quotas {
    type Target = Table<Role, QuotaRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Quotas {
    pub(super) fn new() -> Quotas {
        Quotas {
            rows: Table::new(QUOTAS),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Quotas, SnapshotError> {
        let rows = Table::read_or_empty(QUOTAS, VERSION, snapshot)?;
        Ok(Quotas { rows })
    }

    /// UPDATE_QUOTA, applied atomically. `consumed` has each named role's consumption, excluding offers.
    pub(crate) fn update(
        &mut self,
        quotas: Vec<(Role, Quota)>,
        force: bool,
        consumed: &BTreeMap<Role, Amounts>,
        agents: &Agents,
    ) -> Result<(), Refusal> {
        let refused = |why: String| Refusal::InvalidOperation(Arc::from(why));
        let mut after = self.to_map();
        for (role, quota) in quotas {
            let consumed = &consumed[&role];
            if !force && !exceeded(&quota.limits, consumed).is_empty() {
                return Err(refused(format!(
                    "Invalid QuotaConfig: Role '{role}' is already consuming '{}'; this is more than \
                     the requested limits '{}' (use 'force' flag to bypass this check)",
                    display(consumed),
                    quota.limits
                )));
            }
            after.insert(role, quota);
        }
        if let Some((total, capacity)) = overcommit(agents, &after).filter(|_| !force) {
            return Err(refused(format!(
                "Invalid QuotaConfig: total quota guarantees '{total}' exceed cluster capacity \
                 '{capacity}' (use 'force' flag to bypass this check)"
            )));
        }
        self.store(after)
    }

    /// SET_QUOTA: the guarantee is also the limit.
    pub(crate) fn set(
        &mut self,
        role: Role,
        amounts: Amounts,
        force: bool,
        agents: &Agents,
    ) -> Result<(), Refusal> {
        if self.rows.contains(&role) {
            let why = format!(
                "Failed to validate set quota request: Cannot set quota for role '{role}' which \
                 already has quota"
            );
            return Err(Refusal::InvalidOperation(Arc::from(why)));
        }
        let mut after = self.to_map();
        let quota = Quota {
            guarantees: amounts.clone(),
            limits: amounts,
        };
        after.insert(role, quota);
        if let Some((total, capacity)) = overcommit(agents, &after).filter(|_| !force) {
            let why = format!(
                "Quota guarantees overcommit the cluster (use 'force' to bypass this check): Total \
                 quota guarantees '{total}' exceed cluster capacity '{capacity}'"
            );
            return Err(Refusal::Conflict(Arc::from(why)));
        }
        self.store(after)
    }

    /// REMOVE_QUOTA.
    pub(crate) fn remove(&mut self, role: &Role) -> Result<(), Refusal> {
        if self.rows.remove(role).is_none() {
            let why = format!("Failed to remove quota: Role '{role}' has no quota set");
            return Err(Refusal::InvalidOperation(Arc::from(why)));
        }
        Ok(())
    }

    fn to_map(&self) -> BTreeMap<Role, Quota> {
        let all = self.rows.iter();
        all.map(|(role, row)| (role.clone(), row.quota.clone()))
            .collect()
    }

    fn store(&mut self, after: BTreeMap<Role, Quota>) -> Result<(), Refusal> {
        let kept = after.values().filter(|quota| !quota.is_default()).count();
        if kept > limits::QUOTAS {
            return Err(Refusal::too_many("quotas", limits::QUOTAS));
        }
        for (role, quota) in after {
            if quota.is_default() {
                self.rows.remove(&role);
            } else {
                self.rows.insert(role, QuotaRow { quota });
            }
        }
        Ok(())
    }
}

/// The total guarantees and the cluster's capacity, formatted, if the guarantees exceed it.
fn overcommit(agents: &Agents, quotas: &BTreeMap<Role, Quota>) -> Option<(String, String)> {
    let mut total = Amounts::new();
    for (name, amount) in quotas.values().flat_map(|quota| quota.guarantees.iter()) {
        total.add(name, amount);
    }
    let mut capacity = Amounts::new();
    for (_, row) in agents.iter().filter(|(_, row)| !row.is_unreachable()) {
        for resource in &row.info.resources {
            if let (false, Value::Scalar(amount)) = (resource.is_revocable(), &resource.value) {
                capacity.add(&resource.name, *amount);
            }
        }
    }
    let short = short_of(&capacity, &total);
    (!short.is_empty()).then(|| (display(&total), display(&capacity)))
}
