//! `shoal import zookeeper`: checks a live ensemble, copies it, and verifies the copy.

use std::io;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_kv::path;
use shoal_v1::kv::{KvImport, KvNode};

use crate::kv::preflight::{self, Findings};
use crate::kv::source::Source;
use crate::kv::{api, limits};
use crate::list::confirm;
use crate::output::{OutputForm, escaped};
use crate::response::to_json;

/// The arguments of `shoal import zookeeper`.
#[derive(Clone, Debug, Args)]
pub struct ImportFlags {
    /// A server of the ensemble. Stop the ensemble's writers first.
    #[arg(value_name = "HOST:PORT")]
    server: String,
    /// Copy only this subtree and its ancestors.
    #[arg(long, value_parser = api::absolute, default_value = "/")]
    path: String,
    /// A file with one digest credential, USER:PASSWORD, per line. They must be able to read every node and its ACL.
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// Write nothing, and list everything that would stop the import.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Report {
    nodes: usize,
    bytes: usize,
    ephemeral_skipped: usize,
    verified: bool,
    /// What the nodes count for in `kv_quota`.
    quota_bytes: u64,
    #[serde(flatten)]
    findings: Findings,
}

impl Report {
    fn text(&self) -> String {
        let Findings {
            problems,
            not_checked,
        } = &self.findings;
        let verb = match (self.verified, problems.is_empty()) {
            (true, _) => "copied and verified",
            (false, true) => "would copy",
            (false, false) => "read",
        };
        let mut text = format!(
            "{verb} {} nodes with {} bytes; skipped {} ephemeral nodes\nthe nodes count for {} bytes of `kv_quota`\n",
            self.nodes, self.bytes, self.ephemeral_skipped, self.quota_bytes
        );
        text.extend(
            problems
                .iter()
                .map(|it| format!("{}: {}\n", it.path, it.error)),
        );
        text.extend(not_checked.iter().map(|it| format!("not checked: {it}\n")));
        escaped(&text)
    }
}

impl ImportFlags {
    /// Runs the import. It can be repeated after a failure.
    ///
    /// # Errors
    /// The ensemble cannot be read, a check finds a problem, or the copy differs.
    pub fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        let refusal = |why: String| {
            Failure::new(
                Exit::Failed,
                format!("cannot import {}: {why}", self.server),
                "nothing was written",
            )
        };
        let Source {
            nodes,
            ephemeral,
            zxid,
            mut findings,
        } = self.read().map_err(|error| refusal(error.to_string()))?;
        nodes.iter().for_each(|node| findings.check_node(node));
        if let Err(failure) = findings.check_cluster(client, &self.path, &nodes) {
            if !self.dry_run {
                return Err(failure);
            }
            findings.skip(format!(
                "the caller's role, the format level, quotas and existing nodes: {}",
                failure.error
            ));
            if failure.exit != Exit::NoMaster {
                findings.add(&self.path, failure.to_string());
            }
        }
        let problems = findings.problems.len();
        let copies = !self.dry_run && problems == 0;
        if copies {
            write(client, &nodes, zxid)?;
            verify(client, &self.path, &nodes)?;
        }
        let report = Report {
            nodes: nodes.len(),
            bytes: nodes.iter().map(|node| node.size as usize).sum(),
            ephemeral_skipped: ephemeral,
            verified: copies,
            quota_bytes: nodes
                .iter()
                .filter(|node| node.path != path::ROOT)
                .map(preflight::quota_bytes)
                .sum(),
            findings,
        };
        confirm(form, &to_json(&report), &report.text())?;
        match problems {
            0 => Ok(()),
            1 => Err(refusal("found 1 problem".to_owned())),
            _ => Err(refusal(format!("found {problems} problems"))),
        }
    }

    fn read(&self) -> io::Result<Source> {
        let credentials = self.auth_file.as_ref().map(|file| {
            std::fs::read_to_string(file)
                .map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
        });
        let credentials = credentials.transpose()?.unwrap_or_default();
        Source::read(&self.server, &credentials, &self.path)
    }
}

fn write(client: &Client, mut nodes: &[KvNode], zxid: i64) -> Result<(), Failure> {
    while !nodes.is_empty() {
        let mut bytes = 0;
        let batch = nodes
            .iter()
            .take(limits::IMPORT_BATCH_NODES)
            .take_while(|node| {
                bytes += preflight::quota_bytes(node) as usize;
                bytes <= limits::IMPORT_BATCH_BYTES
            });
        let (batch, rest) = nodes.split_at(batch.count().max(1));
        match api::post(
            client,
            "import",
            &KvImport {
                zxid,
                nodes: batch.to_vec(),
            },
        ) {
            Ok(()) => nodes = rest,
            Err(failure) if failure.code == ErrorCode::RateLimited => {
                std::thread::sleep(limits::KV_RETRY)
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

/// The root keeps the value and the ACL that it has in Shoal.
fn verify(client: &Client, top: &str, nodes: &[KvNode]) -> Result<(), Failure> {
    let copy = preflight::existing(client, top)?;
    let differs = |node: &&KvNode| {
        copy.get(&node.path).is_none_or(|own| {
            let is_same = preflight::difference(own, node).is_none();
            own.sequence < node.sequence || !(is_same || node.path == path::ROOT)
        })
    };
    match nodes.iter().find(differs) {
        None => Ok(()),
        Some(node) => {
            let hint = "delete it with `shoal kv delete --recursive`, and import again";
            Err(Failure::new(
                Exit::Failed,
                format!("the copy of {} differs from the source", node.path),
                hint,
            ))
        }
    }
}
