//! Tests from the data plane whether instances accept its TCP connections.
//!
//! A health check runs on the instance's own agent, so it misses a firewall or a listener on loopback.
//! An instance that works is left alone, because MariaDB blocks a host that aborts many handshakes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::limits;

/// `None` before the first success and the second failure.
type Outcome = Option<Result<(), String>>;

/// The outcome for each probed address. Dropping a receiver stops its probe.
#[derive(Debug, Default)]
pub(crate) struct Probes(BTreeMap<(String, Reason), watch::Receiver<Outcome>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    New,
    Suspected,
}

impl Probes {
    /// Probes the `new` addresses until their first success, and the `suspected` ones while they are listed.
    pub fn set(&mut self, new: &[String], suspected: &[String]) {
        let suspected = suspected.iter().map(|it| (it.clone(), Reason::Suspected));
        let all = suspected.chain(new.iter().map(|it| (it.clone(), Reason::New)));
        let all = BTreeSet::from_iter(all.take(limits::PROBES));
        self.0.retain(|key, _| all.contains(key));
        for (address, reason) in all {
            self.0.entry((address.clone(), reason)).or_insert_with(|| {
                let (error, receiver) = watch::channel(None);
                tokio::spawn(async move {
                    tokio::select! {
                        () = probe(&address, reason, &error) => {}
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
            .filter_map(|((address, _), it)| Some((address.clone(), it.borrow().clone()?.err()?)));
        errors.collect()
    }

    /// The addresses that accept connections.
    pub fn reached(&self) -> Vec<String> {
        let all = self.0.iter().filter(|it| *it.1.borrow() == Some(Ok(())));
        all.map(|((address, _), _)| address.clone()).collect()
    }
}

/// Whether the error of a probe shows that nothing listens at its address.
pub(crate) fn is_refusal(error: &str) -> bool {
    error == io::ErrorKind::ConnectionRefused.to_string()
}

/// Describes a failed connection to an instance, with its likely cause. `error` is an [`io::ErrorKind`] as text.
pub fn explain_failure(address: &str, error: &str) -> String {
    let cause = match is_refusal(error) {
        true => "the program may listen only on 127.0.0.1, or on another port",
        false => "a firewall or a broken link may block it",
    };
    format!("cannot connect to {address} ({error}): {cause}")
}

async fn probe(address: &str, reason: Reason, reported: &watch::Sender<Outcome>) {
    let mut has_failed = false;
    loop {
        let result = connect(address).await.map(drop);
        // An instance without a health check enters the routes before it listens.
        let is_repeated = std::mem::replace(&mut has_failed, result.is_err());
        let result = result.map_err(|it| it.kind().to_string());
        reported.send_replace((is_repeated || !has_failed).then_some(result));
        if !has_failed && reason == Reason::New {
            return;
        }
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
