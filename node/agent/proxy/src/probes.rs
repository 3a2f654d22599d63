//! Tests from the data plane whether the instances of a site accept its TCP connections.
//!
//! A health check runs on the instance's own agent, so it misses a firewall or a listener on loopback.

use std::collections::BTreeMap;
use std::io;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::limits;

/// The error of each probed address, if it has one. Dropping a receiver stops its probe.
#[derive(Debug, Default)]
pub(crate) struct Probes(BTreeMap<String, watch::Receiver<Option<String>>>);

impl Probes {
    /// Probes exactly these addresses from now on.
    pub fn set(&mut self, addresses: &[String]) {
        self.0.retain(|address, _| addresses.contains(address));
        for address in addresses.iter().take(limits::PROBES) {
            self.0.entry(address.clone()).or_insert_with(|| {
                let ((error, receiver), address) = (watch::channel(None), address.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        () = probe(&address, &error) => {}
                        () = error.closed() => {}
                    }
                });
                receiver
            });
        }
    }

    /// The addresses that accept no connections, each with the error.
    pub fn unreachable(&self) -> BTreeMap<String, String> {
        let errors = self
            .0
            .iter()
            .filter_map(|(address, error)| Some((address.clone(), error.borrow().clone()?)));
        errors.collect()
    }
}

/// Describes a failed connection to an instance, with its likely cause. `error` is an [`io::ErrorKind`] as text.
pub fn explain_failure(address: &str, error: &str) -> String {
    let cause = match error == io::ErrorKind::ConnectionRefused.to_string() {
        true => "the program may listen only on 127.0.0.1, or on another port",
        false => "a firewall or a broken link may block it",
    };
    format!("cannot connect to {address} ({error}): {cause}")
}

async fn probe(address: &str, reported: &watch::Sender<Option<String>>) {
    let mut has_failed = false;
    loop {
        let error = connect(address).await.err().map(|it| it.kind().to_string());
        // An instance without a health check enters the routes before it listens.
        let is_repeated = std::mem::replace(&mut has_failed, error.is_some());
        reported.send_replace(error.filter(|_| is_repeated));
        sleep(if has_failed {
            limits::PROBE_RETRY
        } else {
            limits::PROBE_INTERVAL
        })
        .await;
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    match address.parse() {
        Ok(address) => {
            timeout(
                limits::PROXY_CONNECT,
                shoal_network::private::connect(address),
            )
            .await?
        }
        Err(_) => timeout(limits::PROXY_CONNECT, TcpStream::connect(address)).await?,
    }
}
