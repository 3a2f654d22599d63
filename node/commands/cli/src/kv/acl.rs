//! `shoal kv acl`: shows and changes ACLs, in the notation of ZooKeeper's `setAcl`.

use clap::{Args, Subcommand};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::kv::{KvAcl, KvNode};
use shoal_v1::kv_access::{KvAclChange, KvAclChanged, KvAclDifference, KvAclEdit};

use crate::kv::api::{self, Query, absolute};
use crate::kv::command::missing;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, print_rows, say, table};
use crate::response::to_json;

const LETTERS: [(char, i32); 5] = [('c', 4), ('d', 8), ('r', 1), ('w', 2), ('a', 16)];

/// What to do with ACLs.
#[derive(Clone, Debug, Subcommand)]
pub enum AclCommand {
    /// Show the ACL of a node.
    Get {
        /// The node.
        #[arg(value_parser = absolute)]
        path: String,
        /// Include its descendants.
        #[arg(short, long)]
        recursive: bool,
    },
    /// Replace the whole ACL.
    Set {
        #[command(flatten)]
        target: AclTarget,
        /// Entries as SCHEME:ID:PERMISSIONS, such as sasl:kafka:cdrwa,world:anyone:r.
        #[arg(value_parser = entry, value_delimiter = ',', required = true)]
        entries: Vec<KvAcl>,
    },
    /// Add permissions for an identity.
    Grant {
        #[command(flatten)]
        target: AclTarget,
        /// SCHEME:ID:PERMISSIONS, with letters for create, delete, read, write and admin.
        #[arg(value_parser = entry)]
        entry: KvAcl,
    },
    /// Remove the entries of an identity.
    Revoke {
        #[command(flatten)]
        target: AclTarget,
        /// The identity, as SCHEME:ID.
        identity: String,
    },
    /// Move the permissions of one identity to another.
    Replace {
        #[command(flatten)]
        target: AclTarget,
        /// The old identity, as SCHEME:ID.
        from: String,
        /// The new identity. That of an API token is digest:token:NAME@PREFIX.
        to: String,
    },
}

/// The nodes whose ACLs change.
#[derive(Args, Clone, Debug)]
pub struct AclTarget {
    /// The node.
    #[arg(value_parser = absolute)]
    path: String,
    /// Include its descendants.
    #[arg(short, long)]
    recursive: bool,
    /// Show what would change, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

fn entry(text: &str) -> Result<KvAcl, &'static str> {
    let parse = || {
        let (scheme, rest) = text.split_once(':')?;
        let (id, letters) = rest.rsplit_once(':').filter(|it| !it.1.is_empty())?;
        let add = |sum: i32, letter: char| Some(sum | LETTERS.iter().find(|it| it.0 == letter)?.1);
        Some(KvAcl {
            permissions: letters.chars().try_fold(0, add)?,
            scheme: scheme.to_owned(),
            id: id.to_owned(),
        })
    };
    parse().ok_or("write SCHEME:ID:PERMISSIONS with letters of `cdrwa`, such as world:anyone:r")
}

fn text(acl: &[KvAcl]) -> String {
    let entries = acl.iter().map(|entry| {
        let granted = LETTERS.iter().filter(|it| entry.permissions & it.1 != 0);
        let letters: String = granted.map(|it| it.0).collect();
        format!("{}:{}:{letters}", entry.scheme, entry.id)
    });
    Vec::from_iter(entries).join(",")
}

impl AclCommand {
    pub(super) fn run(self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        let (target, edit) = match self {
            AclCommand::Get { path, recursive } => {
                return get(client, form, &path, if recursive { u32::MAX } else { 0 });
            }
            AclCommand::Set { target, entries } => (target, KvAclEdit::Set(entries)),
            AclCommand::Grant { target, entry } => (target, KvAclEdit::Grant(entry)),
            AclCommand::Revoke { target, identity } => (target, KvAclEdit::Revoke(identity)),
            AclCommand::Replace { target, from, to } => (target, KvAclEdit::Replace { from, to }),
        };
        let change = KvAclChange {
            path: target.path,
            edit,
            recursive: target.recursive,
            dry_run: target.dry_run,
        };
        let mut report: KvAclChanged = api::post(client, "acl", &change)?;
        while report.remaining > 0 && !change.dry_run {
            say(format_args!(
                "{} changed, {} left",
                report.changed, report.remaining
            ));
            let next: KvAclChanged = api::post(client, "acl", &change)?;
            report.changed += next.changed;
            report.remaining = next.remaining;
        }
        let columns = [
            ColumnOf::<KvAclDifference>::new("PATH", |it| it.path.clone()),
            ColumnOf::new("BEFORE", |it| text(&it.before)),
            ColumnOf::new("AFTER", |it| text(&it.after)),
        ];
        let rows = table(&report.nodes, &columns);
        let verb = if change.dry_run {
            "would change"
        } else {
            "changed"
        };
        let lines = match report.changed + report.remaining {
            0 => "no ACL needs this change\n".to_owned(),
            1 => format!("{rows}{verb} 1 ACL\n"),
            count if count > report.nodes.len() => format!("{rows}...\n{verb} {count} ACLs\n"),
            count => format!("{rows}{verb} {count} ACLs\n"),
        };
        confirm(form, &to_json(&report), &lines)
    }
}

fn get(client: &Client, form: OutputForm, path: &str, depth: u32) -> Result<(), Failure> {
    let query = Query {
        path,
        depth,
        has_values: false,
    };
    let mut list = query.list(client, None)?;
    if list
        .nodes
        .first()
        .ok_or_else(|| missing(path))?
        .acl
        .is_empty()
    {
        let hint = "use a token with the role admin and no prefix";
        return Err(Failure::new(
            Exit::Failed,
            "this token may not see ACLs",
            hint,
        ));
    }
    list.nodes
        .sort_by(|a, b| a.path.split('/').cmp(b.path.split('/')));
    let columns = [
        ColumnOf::<KvNode>::new("PATH", |node| node.path.clone()),
        ColumnOf::new("ACL", |node| text(&node.acl)),
    ];
    print_rows(form, &to_json(&list), &list.nodes, &columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_printed_as_it_is_written() {
        for written in ["world:anyone:r", "digest:token:db@/db:cdrwa", "ip:::1:rw"] {
            assert_eq!(text(&[entry(written).unwrap()]), written);
        }
        for wrong in ["world:anyone", "world:anyone:", "world:anyone:x"] {
            assert!(entry(wrong).is_err(), "{wrong}");
        }
    }
}
