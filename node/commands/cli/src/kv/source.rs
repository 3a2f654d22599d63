//! Reads the tree of a ZooKeeper ensemble for an import, and continues after a node that it cannot read.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use shoal_kv::{Acl, Error, Stat, path};
use shoal_v1::kv::{KvAcl, KvNode, KvValue};
use shoal_zookeeper::request::opcode;
use shoal_zookeeper::wire::Reader;

use crate::kv::ensemble::Ensemble;
use crate::kv::limits;
use crate::kv::preflight::Findings;

/// Shoal writes these itself.
const SKIPPED: [&str; 2] = [path::RESERVED, "/mesos"];
const CHANGED: &str = "it changed while it was read; stop the ensemble's writers";

/// What an import has read.
#[derive(Default)]
pub(super) struct Source {
    /// The persistent nodes, parents first.
    pub nodes: Vec<KvNode>,
    pub ephemeral: usize,
    pub zxid: i64,
    pub findings: Findings,
}

impl Source {
    /// Reads `top`, its ancestors and its descendants. ZooKeeper has no snapshot reads, so two walks must agree.
    pub fn read(server: &str, credentials: &str, top: &str) -> io::Result<Source> {
        let mut ensemble = Ensemble::connect(server, (0, vec![0; 16]))?;
        for line in credentials.lines().filter(|line| !line.is_empty()) {
            let reply = ensemble.call(opcode::AUTH, |it| {
                _ = it.int(0).string("digest").string(line)
            })?;
            reply.map_err(|_| io::Error::other("it refuses a credential of --auth-file"))?;
        }
        let _caught_up = ensemble.call(opcode::SYNC, |it| _ = it.string(path::ROOT))?;

        let first = Source::walk(&mut ensemble, top)?;
        let mut second = Source::walk(&mut ensemble, top)?;
        let _closed = ensemble.call(opcode::CLOSE, |_| ());
        second.zxid = ensemble.zxid;
        let findings = &mut second.findings;
        if findings.problems.is_empty() && second.nodes.iter().all(|node| node.path != top) {
            findings.add(top, "it is ephemeral or reserved, or does not exist");
        }
        let mut before = BTreeMap::from_iter(first.nodes.iter().map(|node| (&node.path, node)));
        for node in &second.nodes {
            if before.remove(&node.path) != Some(node) {
                findings.add(&node.path, CHANGED);
            }
        }
        before.keys().for_each(|path| findings.add(path, CHANGED));
        Ok(second)
    }

    fn walk(ensemble: &mut Ensemble, top: &str) -> io::Result<Source> {
        let (mut source, mut bytes) = (Source::default(), 0);
        let mut open = VecDeque::from([path::ROOT.to_owned()]);
        while let Some(path) = open.pop_front() {
            bytes += size_of::<KvNode>() + path.len();
            if let Some((node, mut names)) = source.visit(ensemble, &path)? {
                names.sort();
                let is_wanted =
                    |child: &String| path::is_within(child, top) || path::is_within(top, child);
                let children = names.iter().map(|name| path::join(&path, name));
                open.extend(
                    children.filter(|child| is_wanted(child) && !SKIPPED.contains(&child.as_str())),
                );
                bytes += node.size as usize;
                source.nodes.push(node);
            }
            if bytes > limits::IMPORT_BYTES {
                let most = limits::IMPORT_BYTES;
                source.findings.add(
                    top,
                    format!("it has more than {most} bytes; import subtrees with --path"),
                );
                source.findings.skip(format!("the nodes after {path}"));
                break;
            }
        }
        Ok(source)
    }

    /// A node and the names of its children, unless it is ephemeral or unreadable.
    fn visit(
        &mut self,
        ensemble: &mut Ensemble,
        path: &str,
    ) -> io::Result<Option<(KvNode, Vec<String>)>> {
        let Some(mut reply) = self.get(ensemble, opcode::GET_DATA, path)? else {
            return Ok(None);
        };
        let (data, stat) = (reply.buffer()?, reply.stat()?);
        if stat.owner != 0 {
            self.ephemeral += 1;
            return Ok(None);
        }
        let Some(mut acl) = self.get(ensemble, opcode::GET_ACL, path)? else {
            return Ok(None);
        };
        let Some(mut names) = self.get(ensemble, opcode::GET_CHILDREN, path)? else {
            return Ok(None);
        };
        // The root's value and ACL are not imported, so they must not stop the import.
        let node = match path {
            path::ROOT => describe(path, None, &stat, Acl::world(Acl::ALL)),
            _ => describe(path, data.as_deref(), &stat, acl.acl()?),
        };
        Ok(Some((node, names.list(Reader::string)?)))
    }

    fn get(
        &mut self,
        ensemble: &mut Ensemble,
        opcode: i32,
        path: &str,
    ) -> io::Result<Option<Reader>> {
        let reply = ensemble.call(opcode, |frame| {
            frame.string(path);
            if opcode != opcode::GET_ACL {
                frame.bool(false);
            }
        })?;

        if let Err(code) = reply {
            let problem = match Error::try_from(code) {
                Ok(Error::NoAuth) => {
                    "its ACL forbids reading it; add a credential to --auth-file".to_owned()
                }
                Ok(Error::NoNode) => CHANGED.to_owned(),
                Ok(_) | Err(_) => format!("reading it failed with error {code}"),
            };
            self.findings.add(path, problem);
            self.findings
                .skip("the unreadable nodes and their descendants");
        }
        Ok(reply.ok())
    }
}

fn describe(path: &str, data: Option<&[u8]>, stat: &Stat, given: Vec<Acl>) -> KvNode {
    // ZooKeeper keeps the duplicates that the scheme `auth` produces, and Shoal does not.
    let mut acl = Vec::with_capacity(given.len());
    for Acl {
        permissions,
        scheme,
        id,
    } in given
    {
        let entry = KvAcl {
            permissions,
            scheme,
            id,
        };
        if !acl.contains(&entry) {
            acl.push(entry);
        }
    }
    KvNode {
        path: path.to_owned(),
        value: data.map(KvValue::of),
        size: data.map_or(0, |data| data.len() as i32),
        version: stat.version,
        acl_version: stat.aversion,
        sequence: ((i64::from(stat.cversion) + i64::from(stat.children) + 1) / 2) as i32,
        created_zxid: stat.czxid,
        modified_zxid: stat.mzxid,
        children_zxid: stat.pzxid,
        created_ms: stat.ctime,
        modified_ms: stat.mtime,
        acl,
        ..KvNode::default()
    }
}
