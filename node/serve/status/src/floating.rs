//! The floating addresses, as agents have reported them to this master.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_master::{State, site_settings};
use shoal_v1::sites::{FloatingAddress, SiteStatus};

use crate::observed::AgentReports;

/// The addresses by site and address, because sites behind NAT may use the same one.
#[derive(Debug, Default)]
pub struct Reported(pub(crate) BTreeMap<(Option<Arc<str>>, String), FloatingAddress>);

impl Reported {
    /// If two agents claim an address, the later report counts: the other agent may have died unnoticed.
    pub fn of(reports: &AgentReports, state: &State) -> Reported {
        let mut all = Reported::default();
        for (agent, report) in &reports.floating {
            let address = Ipv4Addr::from(report.address).to_string();
            let site = agent.site().filter(|site| {
                agent.is_confined()
                    || site_settings::of(&state.records, site).floating_address == address
            });
            let entry = all.0.entry((site, address.clone())).or_default();
            entry.address = address;
            if report.holder.is_some() && entry.holder.is_none() {
                entry.holder = Some(agent.name.to_string());
            }
            entry.problems.extend(
                report
                    .problem
                    .iter()
                    .map(|it| format!("{}: {it}", agent.name)),
            );
            entry.problems.sort();
        }
        all
    }

    /// Adds the address in the settings of a site to its status.
    pub fn complete(&self, state: &State, site: SiteStatus) -> SiteStatus {
        let address = site_settings::of(&state.records, &site.name).floating_address;
        let reported = self
            .0
            .get(&(Some(site.name.as_str().into()), address.clone()))
            .cloned();
        let floating = (!address.is_empty()).then(|| FloatingAddress {
            address,
            ..reported.unwrap_or_default()
        });
        SiteStatus { floating, ..site }
    }
}
