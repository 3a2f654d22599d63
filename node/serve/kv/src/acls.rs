//! `POST /shoal/v1/kv/acl`: changes the ACLs of a subtree in batches, while its clients keep running.

use http::StatusCode;
use prost::Message;
use shoal_api::Feature;
use shoal_http::reply;
use shoal_kv::limits::ACL_ENTRIES;
use shoal_kv::{Acl, Action, Caller, Error, Kind, Kv, Operation, Transaction, Write, path};
use shoal_master::{KvRequest, Refused};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;
use shoal_serve_core::state::Api;
use shoal_v1::kv::KvAcl;
use shoal_v1::kv_access::{KvAclChange, KvAclChanged, KvAclDifference, KvAclEdit};
use tokio::time::{Instant, sleep};

use crate::limits;
use crate::store::{Served, invalid, refusal, unanswered};

pub(crate) fn stored(entry: &KvAcl) -> Acl {
    Acl {
        permissions: entry.permissions,
        scheme: entry.scheme.clone(),
        id: entry.id.clone(),
    }
}

pub(crate) fn shown(entry: &Acl) -> KvAcl {
    KvAcl {
        permissions: entry.permissions,
        scheme: entry.scheme.clone(),
        id: entry.id.clone(),
    }
}

fn entry(identity: &str, permissions: i32) -> Acl {
    let (scheme, id) = identity.split_once(':').unwrap_or((identity, ""));
    Acl {
        permissions,
        scheme: scheme.to_owned(),
        id: id.to_owned(),
    }
}

/// The entries that an edit names, if all are valid.
fn validate(edit: &KvAclEdit) -> Served<Vec<Acl>> {
    let named = match edit {
        KvAclEdit::Set(entries) => entries.iter().map(stored).collect(),
        KvAclEdit::Grant(added) => vec![stored(added)],
        KvAclEdit::Revoke(identity) => vec![entry(identity, Acl::ALL)],
        KvAclEdit::Replace { from, to } => vec![entry(from, Acl::ALL), entry(to, Acl::ALL)],
    };
    let is_valid = |it: &Acl| it.is_valid() && it.id.len() <= limits::ZOOKEEPER_CREDENTIAL_BYTES;
    if let Some(Acl { scheme, id, .. }) = named.iter().find(|it| !is_valid(it)) {
        return Err(invalid(format!(
            "'{scheme:.20}:{id:.80}' is not an identity; write world:anyone, digest:token:NAME@PREFIX, digest:USER:HASH, sasl:USER or ip:ADDRESS"
        )));
    }
    if named.len() > ACL_ENTRIES || named.iter().any(|it| it.permissions & !Acl::ALL != 0) {
        return Err(invalid(format!(
            "an ACL has at most {ACL_ENTRIES} entries, with permissions from 0 to 31"
        )));
    }
    Ok(named)
}

/// The ACL after an edit. A second edit changes nothing, which lets a repeated request finish.
fn edited(edit: &KvAclEdit, acl: &[Acl]) -> Vec<Acl> {
    let split = |identity: &str| -> (Vec<Acl>, Vec<Acl>) {
        acl.iter()
            .cloned()
            .partition(|it| *it != entry(identity, it.permissions))
    };
    let (mut kept, added): (Vec<Acl>, Vec<Acl>) = match edit {
        KvAclEdit::Set(entries) => (Vec::new(), entries.iter().map(stored).collect()),
        KvAclEdit::Grant(added) => (acl.to_vec(), vec![stored(added)]),
        KvAclEdit::Revoke(identity) => (split(identity).0, Vec::new()),
        KvAclEdit::Replace { from, to } => {
            let (kept, moved) = split(from);
            (
                kept,
                moved.iter().map(|it| entry(to, it.permissions)).collect(),
            )
        }
    };
    for new in added {
        match kept
            .iter_mut()
            .find(|it| it.scheme == new.scheme && it.id == new.id)
        {
            Some(old) => old.permissions |= new.permissions,
            None => kept.push(new),
        }
    }
    kept
}

/// Checks the whole subtree. Returns the result of a dry run, and the first paths to change.
fn plan(kv: &Kv, change: &KvAclChange) -> Served<(KvAclChanged, Vec<String>)> {
    let refuse = |error| refusal(&format!("change the ACL of {}", change.path), error);
    if !path::is_valid(&change.path) {
        return Err(refuse(Error::BadArguments));
    } else if path::is_within(&change.path, path::RESERVED) {
        return Err(invalid(format!("the ACLs in {} are fixed", path::RESERVED)));
    }
    let (mut report, mut paths) = (KvAclChanged::default(), Vec::new());
    let mut visit = |path: &str, before: &[Acl]| {
        let after = edited(&change.edit, before);
        if after == before || path::is_within(path, path::RESERVED) {
            return Ok(());
        } else if !(1..=ACL_ENTRIES).contains(&after.len()) {
            let count = after.len();
            return Err(invalid(format!(
                "the ACL of {path} would have {count} entries, but needs 1 to {ACL_ENTRIES}"
            )));
        }
        report.remaining += 1;
        if paths.len() < limits::ACL_CHANGE_NODES {
            paths.push(path.to_owned());
        }
        if report.nodes.len() < limits::ACL_CHANGES_SHOWN {
            report.nodes.push(KvAclDifference {
                path: path.to_owned(),
                before: before.iter().map(shown).collect(),
                after: after.iter().map(shown).collect(),
            });
        }
        Ok(())
    };
    let top = kv.node(&change.path).ok_or_else(|| refuse(Error::NoNode))?;
    visit(&change.path, &top.acl)?;
    for (path, node) in kv
        .descendants(&change.path)
        .take_while(|_| change.recursive)
    {
        visit(path.as_ref(), &node.acl)?;
    }
    Ok((report, paths))
}

/// One transaction for each of the first paths. It fails if a client has changed that ACL since the plan.
fn batch(kv: &Kv, edit: &KvAclEdit, paths: &[String]) -> Vec<Transaction> {
    let mut bytes = 0;
    let transactions = paths.iter().map_while(|path| {
        let node = kv.node(path).filter(|_| bytes < limits::ACL_BATCH_BYTES)?;
        let operation = Operation {
            acl: edited(edit, &node.acl),
            version: Some(node.stat.aversion),
            ..Operation::new(Kind::SetAcl, path)
        };
        bytes += operation.encoded_len();
        Some(Transaction {
            operations: vec![operation],
        })
    });
    transactions.collect()
}

/// The route admits only admins, so the response may show any ACL.
pub(crate) async fn change(
    api: &Api,
    master: &Mailbox,
    caller: Caller,
    change: KvAclChange,
) -> Served {
    shoal_auth::audit::request::name_object(&change.path);
    let has_sasl = validate(&change.edit)?.iter().any(|it| it.scheme == "sasl");
    let state = records::read(master).await.map_err(unanswered)?;
    if has_sasl && !state.level().supports(Feature::SaslUsers) {
        return Err(unanswered(Refused::NeedsLevel(Feature::SaslUsers.level())));
    }
    let room = shoal_serve_core::listing::room(api).await?;
    let (kv, own) = (state.kv.clone(), change.clone());
    let planned = tokio::task::spawn_blocking(move || plan(&kv, &own)).await;
    drop(room);
    let (mut report, paths) = planned.expect("a plan does not panic")?;
    let (mut paths, deadline) = (paths.as_slice(), Instant::now() + limits::ACL_CHANGE_TIME);
    while !change.dry_run && !paths.is_empty() && Instant::now() < deadline {
        let write = Write {
            caller: caller.clone(),
            transactions: batch(&state.kv, &change.edit, paths),
            ..Write::default()
        };
        let outcome = master.kv(KvRequest::Change(Action::Write(write))).await;
        let outcome = outcome.map_err(unanswered)?;
        match outcome.refusal() {
            Some(Error::RateExceeded) => sleep(limits::ACL_BATCH_PAUSE).await,
            Some(error) => return Err(refusal("change ACLs", error)),
            None => {}
        }
        for (path, verdict) in paths.iter().zip(&outcome.verdicts) {
            match verdict.failure() {
                None => report.changed += 1,
                Some(Error::NoNode) => {}
                Some(Error::BadVersion) => continue,
                Some(error) => return Err(refusal(&format!("change the ACL of {path}"), error)),
            }
            report.remaining -= 1;
        }
        paths = &paths[outcome.verdicts.len()..];
    }
    Ok(reply::json(StatusCode::OK, &report))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_keeps_other_entries_and_is_idempotent() {
        let (ann, bob) = (|it| entry("digest:ann:x", it), |it| entry("sasl:bob", it));
        let (from, to) = ("digest:ann:x".to_owned(), "sasl:bob".to_owned());
        for (edit, expected) in [
            (KvAclEdit::Set(vec![shown(&bob(4)); 2]), vec![bob(4)]),
            (KvAclEdit::Grant(shown(&bob(4))), vec![ann(1), bob(6)]),
            (KvAclEdit::Revoke(to.clone()), vec![ann(1)]),
            (KvAclEdit::Replace { from, to }, vec![bob(3)]),
        ] {
            assert_eq!(edited(&edit, &[ann(1), bob(2)]), expected);
            assert_eq!(edited(&edit, &expected), expected);
        }
    }
}
