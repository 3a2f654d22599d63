//! The master's end of a `Trust` connection.

use std::convert::Infallible;

use shoal_api::Name;
use shoal_host::clock;
use shoal_ledger::records::Records;
use shoal_master_shell::records;
use shoal_peer::Connection;
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::NodeRecord;
use shoal_pki::{Authority, CertificateInfo};
use tokio::time::{sleep, timeout};

use super::publisher::{Feed, Published};
use super::renewal;
use super::snapshot::{Snapshot, Subscriber};
use super::wire::{Hello, Pace, Verdict};
use crate::limits;
use crate::master::Master;

/// What a node presents.
#[derive(Debug)]
pub struct Claim<'a> {
    /// The certificate whose key it proved to hold.
    pub certificate: &'a CertificateInfo,
    /// Whether that certificate is unexpired and signed by a trusted CA.
    pub is_verified: bool,
    /// Its name.
    pub name: Option<&'a Name>,
    /// The hosts that it wants.
    pub hosts: &'a [String],
}

/// Sends updates until the node leaves, is evicted, or should move to another master.
pub async fn serve(master: &Master, mut feed: Feed, mut connection: Connection) {
    let pace = match connection.peer.is_remote {
        true => Pace::REMOTE,
        false => Pace::NEAR,
    };
    let admitted = admit(master, &mut feed, &mut connection);
    let Ok(Some(mut node)) = timeout(pace.silence, admitted).await else {
        return;
    };
    loop {
        let Some(Published { snapshot, verdict }) = feed.borrow_and_update().clone() else {
            return;
        };
        let update = snapshot.update(&mut node, verdict, &master.cluster_key, clock::calendar());
        drop(snapshot);
        let sent = timeout(pace.silence, connection.send(&update)).await;
        if !matches!(sent, Ok(Ok(()))) || update.verdict() != Verdict::Current {
            return;
        }
        drop(update);
        tokio::select! {
            changed = timeout(pace.heartbeat, feed.changed()) => {
                if matches!(changed, Ok(Err(_))) {
                    return;
                }
            }
            // The node sends nothing after its hello, so this is the end of the connection.
            _ = connection.reader.next() => return,
        }
    }
}

/// Reads the node's hello and brings its record up to date.
async fn admit(
    master: &Master,
    feed: &mut Feed,
    connection: &mut Connection,
) -> Option<Subscriber> {
    let certificate = connection.peer.certificate.clone()?;
    let Hello { hosts } = connection.receive().await.ok()?;
    let published = feed.wait_for(Option::is_some).await.ok()?.clone()?;
    let claim = Claim {
        certificate: &certificate,
        is_verified: connection.peer.is_verified,
        name: connection.peer.name.as_ref(),
        hosts: &hosts,
    };
    if published.verdict == Verdict::Current && record(master, &published.snapshot, &claim).await {
        let is_recorded = |it: &Option<Published>| {
            let mut published = it.iter();
            published.any(|it| it.snapshot.record(&certificate).is_some())
        };
        while !is_recorded(&feed.borrow()) {
            sleep(limits::TRUST_RETRY_FIRST).await;
        }
    }
    let mut hosts = hosts;
    hosts.retain(|host| host.len() <= limits::HOST_BYTES);
    hosts.truncate(shoal_pki::limits::CERTIFICATE_HOSTS);
    hosts.shrink_to_fit();
    Some(Subscriber {
        certificate,
        hosts,
        sent: None,
    })
}

/// Commits the node's record if it is missing or outdated. Returns whether it did so or found it committed.
pub async fn record(master: &Master, snapshot: &Snapshot, claim: &Claim<'_>) -> bool {
    if revised(snapshot, &snapshot.records, claim).is_none() {
        return false;
    }
    let id = claim.certificate.identity.node.to_string();
    let updated = records::update(&master.mailbox, |records, transaction| {
        let known = records.get::<NodeRecord>(&id).is_some();
        let revised = revised(snapshot, records, claim);
        if let Some(record) = &revised {
            transaction.put(&id, record);
        }
        Ok::<_, Infallible>((known, revised.is_some()))
    });
    let Ok(Ok((was_known, is_written))) = updated.await else {
        return false;
    };
    if is_written && !was_known {
        let name = claim.name.map(Name::as_str);
        tracing::info!(
            node = id,
            name,
            "recorded a node that has a valid certificate but had no record"
        );
    }
    was_known || is_written
}

/// The record that a node should have, if it differs from the one in `records`.
///
/// A node without a record joined after the backup that was restored. Only the current CA vouches for it: an evicted
/// master holds the keys of earlier ones.
pub fn revised(snapshot: &Snapshot, records: &Records, claim: &Claim<'_>) -> Option<NodeRecord> {
    let (certificate, identity) = (claim.certificate, &claim.certificate.identity);
    let old = records.get::<NodeRecord>(&identity.node.to_string());
    let mut new = match old.clone() {
        Some(old) if old.public_key == certificate.public_key && old.evicted.is_none() => old,
        None if claim.is_verified
            && renewal::is_of_current_ca(&Authority::of(records).ok()?, certificate) =>
        {
            NodeRecord {
                name: identity.node.to_string(),
                roles: identity.roles.bits(),
                site: identity.site.clone(),
                public_key: certificate.public_key.clone(),
                joined: to_seconds(clock::calendar()),
                ..NodeRecord::default()
            }
        }
        Some(_) | None => return None,
    };
    let roles = new.identity(&identity.domain, identity.node).roles;
    let hosts = snapshot.permitted(roles, claim.hosts);
    if !renewal::same_hosts(&new.hosts, &hosts) {
        new.hosts = hosts;
    }
    new.name = claim.name.map_or(new.name, Name::to_string);
    (old.as_ref() != Some(&new)).then_some(new)
}
