//! Pauses the services of *dark* sites, which have lost most of their sessions, and times the absence of single members.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::AgentId;
use shoal_builtin::ServicesCommand;

use super::EdgeSupervisor;
use crate::leader::scans::Deadlines;
use crate::ledger::sites::Sites;
use crate::ledger::state::LedgerCommand;
use crate::limits::{SITE_HOLDER_LOST, SITE_RECOVERY};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

impl EdgeSupervisor {
    /// Starts and stops the timers of [`Self::lost_site_members`].
    pub(super) fn track_absent_members(&mut self, replica: &Replica, sites: &Sites<'_>) {
        let sites = sites
            .values()
            .filter(|site| !site.jobs.is_empty() && !site.is_dark());
        let absent = sites
            .flat_map(|site| &site.members)
            .filter(|(_, row)| !row.is_connected());
        let since = |agent| self.absent.get(agent).copied().unwrap_or(replica.now);
        self.absent = absent.map(|(agent, _)| (*agent, since(agent))).collect();
    }

    /// The agents whose site jobs should get another holder.
    pub(crate) fn lost_site_members(&self, deadlines: &mut Deadlines) -> BTreeSet<AgentId> {
        let absent = self.absent.iter();
        let lost = absent.filter(|(_, since)| deadlines.has_passed(**since + SITE_HOLDER_LOST));
        lost.map(|(agent, _)| *agent).collect()
    }

    /// Pauses the services of dark sites. They resume once all members are back, or [`SITE_RECOVERY`] after half are.
    pub(super) fn mark_dark_sites(
        &mut self,
        replica: &mut Replica,
        sites: &Sites<'_>,
        deadlines: &mut Deadlines,
    ) {
        let paused: BTreeSet<u64> = replica.state.services.sites.dark_services().collect();
        let earlier = std::mem::take(&mut self.recovering);
        let mut dark = BTreeSet::new();
        for (name, site) in sites {
            let services = site.services.iter().map(|(_, row)| row.number);
            let is_recovering = !site.is_dark()
                && site.connected() < site.members.len()
                && services.clone().any(|number| paused.contains(&number));
            let since = earlier.get(name).copied().unwrap_or(replica.now);
            if is_recovering {
                self.recovering.insert(Arc::clone(name), since);
            }
            if site.is_dark() || (is_recovering && !deadlines.has_passed(since + SITE_RECOVERY)) {
                dark.extend(services);
            }
        }
        let changed = dark.symmetric_difference(&paused);
        let changes: Vec<_> = changed.map(|one| (*one, dark.contains(one))).collect();
        if !changes.is_empty() {
            let command = LedgerCommand::Services(ServicesCommand::SetDark(changes));
            replica.decide(command, Decision::Other);
        }
    }
}
