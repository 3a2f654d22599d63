//! `shoal import zookeeper`: copies a live ensemble, and verifies the copy.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;

use crate::list::confirm;
use crate::output::OutputForm;
use crate::response::to_json;
use clap::Args;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_kv::{Error, path};
use shoal_v1::kv::{KvAcl, KvImport, KvNode, KvValue};
use shoal_zookeeper::request::opcode;
use shoal_zookeeper::wire::Reader;

use crate::kv::api::{self, Query};
use crate::kv::ensemble::Ensemble;
use crate::kv::limits;

/// Shoal writes these itself.
const SKIPPED: [&str; 2] = [path::RESERVED, "/mesos"];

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
    /// Only read the ensemble, and count its nodes.
    #[arg(long)]
    dry_run: bool,
}

/// The persistent nodes of an ensemble, parents first.
#[derive(Default)]
struct Tree {
    nodes: Vec<KvNode>,
    ephemeral: usize,
}

#[derive(Serialize)]
struct Report {
    nodes: usize,
    bytes: usize,
    ephemeral_skipped: usize,
    verified: bool,
}

impl ImportFlags {
    /// Runs the import. It can be repeated after a failure.
    ///
    /// # Errors
    /// The ensemble cannot be read or changes, a node exists with other content, or the copy differs.
    pub fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        let (tree, zxid) = self.read().map_err(|error| {
            Failure::new(
                Exit::Failed,
                format!("cannot import {}: {error}", self.server),
                "nothing was written",
            )
        })?;
        let bytes = tree.nodes.iter().map(|node| node.size as usize).sum();
        let report = Report {
            nodes: tree.nodes.len(),
            bytes,
            ephemeral_skipped: tree.ephemeral,
            verified: !self.dry_run,
        };
        if !self.dry_run {
            write(client, &tree.nodes, zxid)?;
            verify(client, &tree.nodes)?;
        }
        let verb = if self.dry_run {
            "would copy"
        } else {
            "copied and verified"
        };
        let text = format!(
            "{verb} {} nodes with {bytes} bytes; skipped {} ephemeral nodes\n",
            report.nodes, tree.ephemeral
        );
        confirm(form, &to_json(&report), &text)
    }

    /// ZooKeeper has no snapshot reads, so two walks must agree.
    fn read(&self) -> io::Result<(Tree, i64)> {
        let credentials = self.auth_file.as_ref().map(|file| {
            std::fs::read_to_string(file)
                .map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
        });
        let credentials = credentials.transpose()?.unwrap_or_default();
        let mut ensemble = Ensemble::connect(&self.server, (0, vec![0; 16]))?;
        for line in credentials.lines().filter(|line| !line.is_empty()) {
            let reply = ensemble.call(opcode::AUTH, |it| {
                _ = it.int(0).string("digest").string(line)
            })?;
            reply.map_err(|_| io::Error::other("it refuses a credential of --auth-file"))?;
        }
        let _caught_up = ensemble.call(opcode::SYNC, |it| _ = it.string(path::ROOT))?;
        let (first, second) = (self.walk(&mut ensemble)?, self.walk(&mut ensemble)?);
        let _closed = ensemble.call(opcode::CLOSE, |_| ());
        if first.nodes != second.nodes {
            let changed = first.nodes.iter().zip(&second.nodes).find(|(a, b)| a != b);
            let changed = changed.map_or(self.path.as_str(), |(node, _)| &node.path);
            return Err(io::Error::other(format!(
                "{changed} changed while it was read; stop the ensemble's writers"
            )));
        }
        if first.nodes.iter().all(|node| node.path != self.path) {
            return Err(io::Error::other(format!(
                "{} is ephemeral or reserved, or does not exist",
                self.path
            )));
        }
        Ok((first, ensemble.zxid))
    }

    fn walk(&self, ensemble: &mut Ensemble) -> io::Result<Tree> {
        let (mut tree, mut open, mut bytes) =
            (Tree::default(), VecDeque::from([path::ROOT.to_owned()]), 0);
        while let Some(path) = open.pop_front() {
            let mut reply = read(ensemble, opcode::GET_DATA, &path)?;
            let (data, stat) = (reply.buffer()?, reply.stat()?);
            if stat.owner != 0 {
                tree.ephemeral += 1;
                continue;
            }
            let acl = read(ensemble, opcode::GET_ACL, &path)?.acl()?;
            if acl
                .iter()
                .any(|it| it.scheme == "digest" && it.id.ends_with(":x"))
            {
                return Err(io::Error::other(format!(
                    "the ACL of {path} is masked; add its admin or a super user to --auth-file"
                )));
            }
            let mut names = read(ensemble, opcode::GET_CHILDREN, &path)?.list(Reader::string)?;
            names.sort();
            let is_wanted = |child: &String| {
                path::is_within(child, &self.path) || path::is_within(&self.path, child)
            };
            let children = names.iter().map(|name| path::join(&path, name));
            open.extend(
                children.filter(|child| is_wanted(child) && !SKIPPED.contains(&child.as_str())),
            );
            bytes += size_of::<KvNode>() + path.len() + stat.length as usize;
            if bytes > limits::IMPORT_BYTES {
                return Err(io::Error::other(format!(
                    "it has more than {} bytes; import subtrees with --path",
                    limits::IMPORT_BYTES
                )));
            }
            tree.nodes.push(KvNode {
                path,
                value: data.as_deref().map(KvValue::of),
                size: stat.length,
                version: stat.version,
                acl_version: stat.aversion,
                sequence: ((i64::from(stat.cversion) + i64::from(stat.children) + 1) / 2) as i32,
                created_zxid: stat.czxid,
                modified_zxid: stat.mzxid,
                children_zxid: stat.pzxid,
                created_ms: stat.ctime,
                modified_ms: stat.mtime,
                acl: acl
                    .into_iter()
                    .map(|it| KvAcl {
                        permissions: it.permissions,
                        scheme: it.scheme,
                        id: it.id,
                    })
                    .collect(),
                ..KvNode::default()
            });
        }
        Ok(tree)
    }
}

fn read(ensemble: &mut Ensemble, opcode: i32, path: &str) -> io::Result<Reader> {
    let reply = ensemble.call(opcode, |frame| {
        frame.string(path);
        if opcode != opcode::GET_ACL {
            frame.bool(false);
        }
    })?;
    reply.map_err(|code| {
        io::Error::other(match Error::try_from(code) {
            Ok(Error::NoAuth) => {
                format!("the ACL of {path} forbids reading it; add a credential to --auth-file")
            }
            Ok(Error::NoNode) => {
                format!("{path} was deleted while it was read; stop the ensemble's writers")
            }
            Ok(_) | Err(_) => format!("reading {path} failed with error {code}"),
        })
    })
}

fn write(client: &Client, mut nodes: &[KvNode], zxid: i64) -> Result<(), Failure> {
    while !nodes.is_empty() {
        let mut bytes = 0;
        let batch = nodes
            .iter()
            .take(limits::IMPORT_BATCH_NODES)
            .take_while(|node| {
                bytes += node.size as usize;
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
            Err(failure) if failure.error.ends_with(&Error::RateExceeded.to_string()) => {
                std::thread::sleep(limits::KV_RETRY)
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

/// The root keeps the value and the ACL that it has in Shoal.
fn verify(client: &Client, nodes: &[KvNode]) -> Result<(), Failure> {
    let copy = Query {
        depth: u32::MAX,
        ..Query::node(path::ROOT)
    }
    .list(client, None)?;
    let copy = BTreeMap::from_iter(copy.nodes.iter().map(|node| (&node.path, node)));
    let differs = |node: &&KvNode| {
        copy.get(&node.path).is_none_or(|own| {
            let is_same =
                (&own.value, &own.acl, own.version) == (&node.value, &node.acl, node.version);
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
