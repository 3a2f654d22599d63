//! The identities that a token shares with earlier tokens of the same name and prefix.
//!
//! Only an admin without a prefix creates tokens. ACLs do not restrict it, so it gains nothing by reusing a name.

use std::convert::Infallible;

use prost::Message;
use shoal_auth::grant::Grant;
use shoal_kv::{Id, path};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::Refused;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;

use crate::limits;

/// The record's name is the holder's identity. It outlives the tokens.
#[derive(Clone, PartialEq, Message)]
struct Holder {
    /// `token:HASH` of each token that has signed in, oldest first. Release 0.2.0 and Solr put these into ACLs.
    #[prost(string, repeated, tag = "1")]
    digests: Vec<String>,
}

impl Record for Holder {
    const KIND: u32 = 46;
}

/// The identities of a verified token with this digest, which is committed on its first use.
pub(super) async fn identities(
    master: &Mailbox,
    grant: &Grant,
    digest: &str,
) -> Result<Vec<Id>, Refused> {
    let prefix = grant.prefix.as_ref().map(ToString::to_string);
    // Base64 has no `@`, so no password has this digest.
    let name = format!(
        "token:{}@{}",
        grant.name,
        prefix.as_deref().unwrap_or(path::ROOT)
    );
    let known = records::read(master).await?.records.get::<Holder>(&name);
    let Ok(holder) = match known.filter(|it| it.digests.iter().any(|it| it == digest)) {
        Some(holder) => Ok::<_, Infallible>(holder),
        None => {
            records::update(master, |all, writes| {
                Ok(remember(all, writes, &name, digest))
            })
            .await?
        }
    };
    let aliases = holder.digests.into_iter().map(|it| Id {
        is_alias: true,
        ..Id::new("digest", it)
    });
    Ok(aliases.chain([Id::new("digest", name)]).collect())
}

fn remember(records: &Records, writes: &mut Transaction, name: &str, digest: &str) -> Holder {
    let known = records.get::<Holder>(name);
    let has_room = known.is_some() || records.list::<Holder>().count() < limits::TOKEN_HOLDERS;
    let mut holder = known.unwrap_or_default();
    if holder.digests.iter().any(|it| it == digest) {
        return holder;
    }
    if holder.digests.len() >= limits::TOKEN_DIGESTS {
        // Keep the oldest digest: the ACLs that release 0.2.0 wrote name no other identity.
        holder.digests.remove(1);
    }
    holder.digests.push(digest.to_owned());
    match has_room {
        true => writes.put(name, &holder),
        false => tracing::warn!(name, "too many token names; the digest is not remembered"),
    }
    holder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_latest_digests_stay() {
        let mut records = Records::default();
        let mut sign_in = |name: &str, digest: usize| {
            let mut writes = Transaction::new(&records);
            let holder = remember(&records, &mut writes, name, &digest.to_string());
            assert!(records.apply(writes));
            holder.digests
        };
        for digest in 0..=limits::TOKEN_DIGESTS {
            sign_in("db", digest);
        }
        let digests = sign_in("db", limits::TOKEN_DIGESTS);
        assert_eq!(digests.len(), limits::TOKEN_DIGESTS);
        assert_eq!(digests[..2], ["0", "2"]);
        assert_eq!(sign_in("other", 99), ["99"]);
    }
}
