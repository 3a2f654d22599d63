//! Serves Serf's RPC protocol, so that the `serf` command and Serf's client libraries work against any node.
//!
//! Each command has the permissions and the audit policy of a route of the HTTP API. Serf's gossip protocol is not
//! implemented. Source: Serf's documentation of the protocol, and the behaviour of Serf 0.9.
//!
//! # Modules
//!
//! - `connection`, `output`: one client's connection, and its sending half.
//! - `request`, `response`: MessagePack.
//! - `commands`, `streams`: commands with one response; `stream`, `monitor` and `query`.
//! - `access`: authentication, authorization and auditing.

mod access;
mod commands;
mod connection;
pub mod limits;
mod output;
pub mod request;
mod response;
mod streams;

use std::sync::Arc;

use shoal_host::socket_owner;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_serve_core::state::Api;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::access::Client;
use crate::output::Close;

/// Registers the metrics, and serves the port, if there is one, until the node stops.
pub fn start(listener: Option<TcpListener>, api: &Arc<Api>, stop: &Stop) {
    gauge(&catalogue::SERF_CONNECTIONS, &[]).set(0);
    for result in ["ok", "error"] {
        counter(&catalogue::SERF_REQUESTS, &[result]).increment(0);
    }
    for close in [Close::Limit, Close::Protocol, Close::Slow, Close::Revoked] {
        count(close, 0);
    }
    if let Some(listener) = listener {
        tokio::spawn(serve(listener, Arc::clone(api), stop.clone()));
    }
}

async fn serve(listener: TcpListener, api: Arc<Api>, mut stop: Stop) {
    let open = gauge(&catalogue::SERF_CONNECTIONS, &[]);
    let mut connections = JoinSet::new();
    loop {
        open.set(connections.len() as f64);
        tokio::select! {
            biased;
            () = stop.wanted() => return,
            Some(closed) = connections.join_next() => count(closed.unwrap_or(Close::Finished), 1),
            accepted = listener.accept() => match accepted {
                Ok(_) if connections.len() >= limits::CONNECTIONS => count(Close::Limit, 1),
                Ok((socket, _)) if !socket_owner::admits(api.policy.local_user, &socket) => {}
                Ok((socket, from)) => {
                    let client = Client { api: Arc::clone(&api), from, key: None };
                    connections.spawn(connection::serve(socket, client));
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a Serf RPC connection");
                    tokio::time::sleep(limits::ACCEPT_RETRY).await;
                }
            },
        }
    }
}

fn count(close: Close, connections: u64) {
    let reason = match close {
        Close::Finished => return,
        Close::Limit => "limit",
        Close::Protocol => "protocol",
        Close::Slow => "slow",
        Close::Revoked => "revoked",
    };
    counter(&catalogue::SERF_DISCONNECTS, &[reason]).increment(connections);
}
