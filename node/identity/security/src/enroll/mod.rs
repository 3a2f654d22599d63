//! The Enroll service: a master exchanges a join token for a node's first certificate.

pub mod admission;
pub mod message;
#[cfg(test)]
mod tests;
mod throttle;
pub mod waiting;

use std::net::IpAddr;

use shoal_api::member::Member;
use shoal_api::{NodeId, Timestamp};
use shoal_auth::audit::Event;
use shoal_host::clock;
use shoal_host::roles::NodeRoles;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::MasterInfo;
use shoal_master_shell::records;
use shoal_master_shell::status_cache::StatusCache;
use shoal_peer::Connection;
use shoal_pki::fingerprint::Fingerprint;
use shoal_pki::records::NodeRecord;
use shoal_pki::token::random;
use shoal_pki::{Authority, Bundle, ClusterKey, PkiError};
use tokio::time::timeout;

use crate::limits;
use crate::master::Master;
use admission::{Refusal, admit, eviction};
use message::{Application, Challenge, Grant, Hello, Outcome, Request, Response};
use throttle::Throttle;

/// The failures of this process's master.
static FAILURES: Throttle = Throttle::new();

/// Why no certificate is issued.
#[derive(Debug)]
enum Failed {
    Refused(Refusal),
    Throttled,
    Unavailable(String),
}

impl From<PkiError> for Failed {
    fn from(error: PkiError) -> Failed {
        Failed::Unavailable(error.to_string())
    }
}

/// Answers one enrollment.
pub(crate) async fn serve(master: &Master, mut connection: Connection) {
    let from = connection.remote_ip();
    let challenge = Challenge {
        nonce: random::<32>().to_vec(),
    };
    let request = timeout(limits::ENROLL_MESSAGE, async {
        connection.receive::<Hello>().await.ok()?;
        connection.send(&challenge).await.ok()?;
        connection.receive::<Request>().await.ok()
    });
    let Ok(Some(request)) = request.await else {
        return count("abandoned");
    };
    let outcome = match request.verify(&challenge) {
        Some(application) if application.is_check => {
            let refusal = eviction(&application, &master.board.watch_records().borrow().records);
            refusal.map(|refusal| Outcome::Refused(refusal.to_string()))
        }
        Some(application) => Some(match enroll(master, &application).await {
            // Any holder of a disk image with an enrollment token can send unapproved requests, so
            // they enter neither the log nor the audit log.
            Err(Failed::Refused(refusal @ Refusal::Unapproved)) => {
                count(refusal.label());
                waiting::WAITING.add(&application, from, clock::now());
                Outcome::Waiting(Fingerprint::of(&application.public_key).to_string())
            }
            result => report(Some(&application), from, result),
        }),
        None if FAILURES.allows(clock::now()) => {
            Some(report(None, from, Err(Failed::Refused(Refusal::Malformed))))
        }
        None => Some(report(None, from, Err(Failed::Throttled))),
    };
    // A node that misses the answer asks again.
    let _lost = timeout(
        limits::ENROLL_MESSAGE,
        connection.send(&Response { outcome }),
    )
    .await;
}

async fn enroll(master: &Master, application: &Application) -> Result<(Grant, NodeRecord), Failed> {
    let (board, members) = (&master.board, master.board.members());
    // Only a request that the local records refuse is throttled, so bad requests cannot lock out a good token.
    let applied = board.watch_records().borrow().clone();
    let mut dry_run = Transaction::new(&applied.records);
    let now = clock::calendar();
    match admit(application, &applied.records, &members, now, &mut dry_run) {
        Err(Refusal::Unapproved) => return Err(Failed::Refused(Refusal::Unapproved)),
        Err(_) if !FAILURES.allows(clock::now()) => return Err(Failed::Throttled),
        Ok(_) | Err(_) => {}
    }
    let granted = records::update(&master.mailbox, |records, transaction| {
        let now = clock::calendar();
        let admitted = admit(application, records, &members, now, transaction);
        let (node, record) = admitted.map_err(Failed::Refused)?;
        let masters = masters(board, records);
        let mut grant = addresses(&masters, &members)?;
        let peers = masters.iter().map(|it| it.peer.to_string()).collect();
        let incarnation = board.watch_records().borrow().incarnation;
        grant.bundle = Bundle::of(records, incarnation, &master.cluster_key, peers)?;
        certify(&mut grant, records, &master.cluster_key, node, &record, now)?;
        Ok((grant, record))
    });
    let granted = granted.await;
    granted.map_err(|refused| Failed::Unavailable(refused.to_string()))?
}

/// The masters that a new node can contact: those in the ledger that are not evicted.
pub fn masters(board: &StatusCache, records: &Records) -> Vec<MasterInfo> {
    let mut masters = board.masters().to_vec();
    masters.retain(|master| {
        let record = records.get::<NodeRecord>(&master.node.to_string());
        record.is_none_or(|record| record.evicted.is_none())
    });
    masters
}

/// A grant with only the masters' addresses.
fn addresses(masters: &[MasterInfo], members: &[Member]) -> Result<Grant, Failed> {
    let is_master = |member: &&Member| masters.iter().any(|master| master.node == member.id);
    let gossip = members.iter().filter(is_master);
    let grant = Grant {
        gossip: gossip.map(|member| member.gossip.to_string()).collect(),
        http: masters.iter().map(|it| it.http.to_string()).collect(),
        ..Grant::default()
    };
    match grant.gossip.is_empty() {
        true => Err(Failed::Unavailable("the master is starting".to_owned())),
        false => Ok(grant),
    }
}

/// Adds the certificate, what an approval has decided and, for a master, the cluster key.
fn certify(
    grant: &mut Grant,
    records: &Records,
    key: &ClusterKey,
    node: NodeId,
    record: &NodeRecord,
    now: Timestamp,
) -> Result<(), PkiError> {
    let authority = Authority::of(records)?;
    let identity = record.identity(&authority.domain, node);
    grant.certificate = authority.issue(key, &identity, &record.public_key, &record.hosts, now)?;
    grant.name = record.is_approved.then(|| record.name.clone());
    grant.attributes.clone_from(&record.attributes);
    grant.cluster_key = identity.roles.master.then(|| key.text().to_string());
    Ok(())
}

/// Counts, logs and audits a result, and returns the answer to the node.
fn report(
    application: Option<&Application>,
    from: Option<IpAddr>,
    result: Result<(Grant, NodeRecord), Failed>,
) -> Outcome {
    let audit = |outcome| {
        let event = Event::new("cluster join", outcome);
        from.into_iter().fold(event, Event::source)
    };
    let from = from.map(|address| address.to_string());
    match result {
        Ok((grant, record)) => {
            let (name, token) = (record.name.as_str(), record.join_token.as_str());
            let roles = NodeRoles::from_bits(record.roles).to_string();
            count("granted");
            tracing::info!(name, roles, from, token, "a node has joined");
            let event = audit(shoal_auth::audit::Outcome::Ok)
                .object(name)
                .detail(&roles);
            event.principal(&format!("join-token:{token}")).record();
            Outcome::Granted(Box::new(grant))
        }
        Err(Failed::Refused(refusal)) => {
            // The fields of a malformed request can hold anything, even a secret.
            let application = application.filter(|_| refusal != Refusal::Malformed);
            let (name, cause) = (application.map_or("", |it| &it.name), refusal.label());
            count(cause);
            tracing::warn!(name, from, cause, "refused a join");
            let event = audit(shoal_auth::audit::Outcome::Refused);
            event.object(name).detail(cause).record();
            match matches!(refusal, Refusal::NameTaken { .. }) {
                true => Outcome::NameTaken(refusal.to_string()),
                false => Outcome::Refused(refusal.to_string()),
            }
        }
        Err(Failed::Throttled) => {
            count("throttled");
            let event = audit(shoal_auth::audit::Outcome::Refused);
            event.detail("throttled").record();
            Outcome::Unavailable("too many joins have failed recently".to_owned())
        }
        Err(Failed::Unavailable(why)) => {
            count("unavailable");
            Outcome::Unavailable(why)
        }
    }
}

fn count(outcome: &'static str) {
    counter(&catalogue::ENROLLMENTS, &[outcome]).increment(1);
}
