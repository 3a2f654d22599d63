//! Commits the local overrides that agents report.

use shoal_api::overrides::Override;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::ServicesCommand;
use shoal_ledger::Proto;

use crate::master::Master;
use crate::state::LedgerCommand;

impl Master {
    /// Proposes an override that the ledger lacks. An agent may report only the services of its own site.
    pub(crate) fn override_reported(&mut self, agent: AgentId, bytes: &[u8]) {
        let news = Override::parse(bytes).and_then(|heard| {
            let services = &self.state.services;
            let row = services.service(&ServiceId::new(&heard.service).ok()?)?;
            let is_own = self.state.offers.agent(agent)?.info.site()? == row.goal.spec.site()?.site;
            heard
                .merged(services.known_override(row.number))
                .filter(|_| is_own)
        });
        let command = news.map(|it| LedgerCommand::Services(ServicesCommand::Override(Proto(it))));
        if let Some(command) = command.filter(|it| it.required_level() <= self.state.level()) {
            self.submit_repeated(command);
        }
    }
}
