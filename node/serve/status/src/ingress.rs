//! The host names and the agents of the ingress.

use shoal_auth::authorize::Sight;
use shoal_certificates::inventory::{Host, Inventory};
use shoal_master::State;
use shoal_proxy::protocol::{Cause, Failure};
use shoal_proxy::setup::Settings;
use shoal_v1::ingress::{IngressFailure, IngressFailureCause};

use crate::observed::AgentReports;

/// The host names with TLS that a caller can see, in alphabetical order.
pub fn hosts<'a>(inventory: Option<&'a Inventory>, state: &State, sight: &Sight) -> Vec<&'a Host> {
    let mut hosts = Vec::from_iter(inventory.iter().flat_map(|it| &it.hosts));
    hosts.retain(|it| match &it.service {
        Some(id) => state
            .services
            .service(id)
            .is_some_and(|row| sight.service(id, &row.spec)),
        None => sight.prefix().is_none(),
    });
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}

/// The number of agents that run the ingress, and their failures. `None` if it is disabled.
pub fn agents(reports: &AgentReports, state: &State) -> Option<(u32, Vec<IngressFailure>)> {
    let (selects, reports) = (
        Settings::of(&state.records)?.filter(state),
        &reports.failures,
    );
    let (mut count, mut failures) = (0, Vec::new());
    for (_, row) in state.offers.agents() {
        if (row.is_connected() || row.info.site().is_some()) && selects(&row.info) {
            count += 1;
            let reported = reports.get(&row.info.node).into_iter().flat_map(|it| &**it);
            failures.extend(
                reported
                    .filter(|it| it.service == shoal_proxy::ingress::SERVICE)
                    .map(|it| IngressFailure {
                        agent: row.info.name.to_string(),
                        port: it.port,
                        error: it.error.clone(),
                        cause: Some(cause(it)),
                    }),
            );
        }
    }
    Some((count, failures))
}

fn cause(failure: &Failure) -> IngressFailureCause {
    match failure.cause() {
        Cause::Port => IngressFailureCause::Port,
        Cause::Certificate => IngressFailureCause::Certificate,
        Cause::Route => IngressFailureCause::Route,
        Cause::UnknownClient => IngressFailureCause::UnknownClient,
        Cause::Unknown => crate::compat::ingress_cause(failure),
    }
}
