//! Tests from the data plane whether instances accept its TCP connections.
//!
//! A health check runs on the instance's own agent, so it misses a firewall or a listener on loopback.
//! An instance that works is left alone, because MariaDB blocks a host that aborts many handshakes.
//! An instance whose host does not answer is marked as silent, and the published ports and the ingress avoid it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use shoal_ingress::silent::SilentInstances;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::limits;

/// `None` before the first success and the second failure.
type Outcome = Option<Result<(), String>>;

/// The outcome for each probed address. Dropping a receiver stops its probe.
#[derive(Debug, Default)]
pub(crate) struct Probes(BTreeMap<(String, Reason), watch::Receiver<Outcome>>);

/// Why an address is probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    New,
    Suspected,
    /// Its outcome is not reported, because the masters know about failed agents.
    AgentFailed,
}

impl Probes {
    /// Probes the suspected addresses while they are listed, and the others until their first success. Beyond the
    /// limit, the earlier lists win.
    pub fn set(&mut self, lists: [(&Vec<String>, Reason); 3], silent: &SilentInstances) {
        let all = lists
            .into_iter()
            .flat_map(|(list, reason)| list.iter().map(move |it| (it.clone(), reason)));
        let all = BTreeSet::from_iter(all.take(limits::PROBES));
        self.0.retain(|key, _| all.contains(key));
        for (address, reason) in all {
            self.0.entry((address.clone(), reason)).or_insert_with(|| {
                let (error, receiver) = watch::channel(None);
                let silent = silent.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        () = probe(&address, reason, &error, &silent) => {}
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
            .outcomes()
            .filter_map(|(address, it)| Some((address.clone(), it.err()?)));
        errors.collect()
    }

    /// The addresses that accept connections.
    pub fn reached(&self) -> Vec<String> {
        let all = self.outcomes().filter(|(_, it)| it.is_ok());
        all.map(|(address, _)| address.clone()).collect()
    }

    fn outcomes(&self) -> impl Iterator<Item = (&String, Result<(), String>)> {
        let reported = self
            .0
            .iter()
            .filter(|((_, reason), _)| *reason != Reason::AgentFailed);
        reported.filter_map(|((address, _), it)| Some((address, it.borrow().clone()?)))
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

async fn probe(
    address: &str,
    reason: Reason,
    reported: &watch::Sender<Outcome>,
    silent: &SilentInstances,
) {
    let (mut has_failed, mut mark) = (false, None);
    loop {
        let result = connect(address).await.map(drop);
        // An instance without a health check enters the routes before it listens.
        let is_repeated = std::mem::replace(&mut has_failed, result.is_err());
        let result = result.map_err(|it| it.kind().to_string());
        // A refusal comes from a live host, and costs a client no time.
        let is_unanswered = result.as_ref().is_err_and(|it| !is_refusal(it));
        if !is_unanswered {
            mark = None;
        } else if is_repeated || reason == Reason::AgentFailed {
            mark.get_or_insert_with(|| silent.mark(address));
        }
        reported.send_replace((is_repeated || !has_failed).then_some(result));
        if !has_failed && reason != Reason::Suspected {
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
