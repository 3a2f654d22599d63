//! Answers an agent's request for the secrets of one of its tasks.

use std::net::IpAddr;

use shoal_api::NodeId;
use shoal_auth::audit::Event;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;
use shoal_peer::Connection;
use shoal_pki::ClusterKey;
use shoal_secrets::delivery;
use shoal_secrets::limits::REQUEST;
use shoal_secrets::protocol::{Outcome, Request, Response};
use tokio::time::timeout;

use crate::master::Master;

/// Serves one connection. Without a verified certificate it is closed unanswered.
pub async fn answer(master: &Master, connection: Connection) {
    let peer = &connection.peer;
    let Some(certificate) = peer.certificate.as_ref().filter(|_| peer.is_verified) else {
        return;
    };
    let node = certificate.identity.node;
    deliver(&master.mailbox, &master.cluster_key, node, connection).await;
}

/// Serves one connection of the agent on `node`.
pub async fn deliver(
    mailbox: &Mailbox,
    key: &ClusterKey,
    node: NodeId,
    mut connection: Connection,
) {
    let from = connection.remote_ip();
    let exchange = async {
        let request = connection.receive().await.ok()?;
        let outcome = Some(decide(mailbox, key, node, from, &request).await);
        connection.send(&Response { outcome }).await.ok()
    };
    if !matches!(timeout(REQUEST, exchange).await, Ok(Some(()))) {
        tracing::debug!(%node, "a request for secrets did not complete");
    }
}

async fn decide(
    mailbox: &Mailbox,
    key: &ClusterKey,
    node: NodeId,
    from: Option<IpAddr>,
    request: &Request,
) -> Outcome {
    let outcome = match records::read(mailbox).await {
        Ok(state) => delivery::answer(&state, key, node, request),
        Err(refused) => Outcome::Unavailable(refused.to_string()),
    };
    let task = request.task().map(tracing::field::display);
    let result = match &outcome {
        Outcome::Delivered(names) => {
            tracing::debug!(%node, task, ?names, "delivering secrets");
            "delivered"
        }
        Outcome::Refused(why) => {
            tracing::warn!(%node, task, why, "refused a request for secrets");
            let event = Event::new("peer secrets", shoal_auth::audit::Outcome::Refused);
            let event = from.into_iter().fold(event, Event::source);
            let task = request
                .task()
                .map(|task| task.to_string())
                .unwrap_or_default();
            event
                .principal(&format!("node:{node}"))
                .object(&task)
                .detail(why)
                .record();
            "refused"
        }
        Outcome::Unavailable(_) => "unavailable",
    };
    counter(&catalogue::SECRET_DELIVERIES, &[result]).increment(1);
    outcome
}
