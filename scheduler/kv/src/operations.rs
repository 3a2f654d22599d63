//! The operations on nodes. They check their arguments in ZooKeeper's order, so that they fail with the same error.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::Feature;

use crate::{
    Audience, Caller, Change, Done, Error, Kind, Kv, Mode, Node, NodeEvent, Operation, Permission,
    Stat, level2, path,
};

/// The longest TTL. Source: ZooKeeper, `EphemeralType`.
const TTL_MAX_MS: i64 = (1 << 40) - 1;

/// Applies the operations of one transaction.
pub(crate) struct Editor<'a> {
    pub kv: &'a mut Kv,
    pub changes: &'a mut Vec<Change>,
    pub caller: &'a Caller,
    pub zxid: i64,
    /// Milliseconds since 1970.
    pub time: i64,
    pub session: i64,
    pub quota: u64,
    pub shares: &'a [crate::Share],
    pub level: u32,
}

fn require(holds: bool, error: Error) -> Result<(), Error> {
    holds.then_some(()).ok_or(error)
}

fn check_version(operation: &Operation, actual: i32) -> Result<(), Error> {
    require(
        operation.version.is_none_or(|it| it == actual),
        Error::BadVersion,
    )
}

/// A copy, so that the node does not keep the whole ledger entry in memory.
fn value(operation: &Operation) -> Option<Bytes> {
    operation.data.as_deref().map(Bytes::copy_from_slice)
}

impl Editor<'_> {
    pub fn apply(&mut self, operation: &Operation) -> Result<Done, Error> {
        let length = operation.data.as_ref().map_or(0, Bytes::len);
        require(
            length <= level2::value_bytes(self.level),
            Error::BadArguments,
        )?;
        let stat = match Kind::try_from(operation.kind).map_err(|_| Error::BadArguments)? {
            Kind::Put if self.kv.node(&operation.path).is_none() => return self.create(operation),
            Kind::Create => return self.create(operation),
            Kind::Put | Kind::SetData => self.set_data(operation),
            Kind::SetAcl => self.set_acl(operation),
            Kind::Check => self.check(operation),
            Kind::Delete => self.delete(operation).map(|()| Stat::default()),
            Kind::CreateParents => self
                .create_parents(&operation.path)
                .map(|()| Stat::default()),
            Kind::DeleteBelow => self.delete_below(&operation.path).map(|()| Stat::default()),
            Kind::Import => self.import(operation),
        };
        stat.map(|stat| Done {
            suffix: String::new(),
            stat,
        })
    }

    fn check_quota(&self, path: &str, added: u64, freed: u64) -> Result<(), Error> {
        let fits = |used: u64, quota| added <= freed || used + added - freed <= quota;
        require(fits(self.kv.bytes(), self.quota), Error::QuotaExceeded)?;
        let mut shares = self
            .shares
            .iter()
            .filter(|it| path::is_within(path, &it.path));
        require(
            shares.all(|it| fits(self.kv.subtree_bytes(&it.path), it.quota)),
            Error::ShareExceeded,
        )
    }

    /// An existing node that the caller may change in this way.
    fn writable(&self, path: &str, permission: Permission) -> Result<&Node, Error> {
        require(path::is_valid(path), Error::BadArguments)?;
        require(self.caller.may_write(path), Error::NoAuth)?;
        let node = self.kv.node(path).ok_or(Error::NoNode)?;
        self.caller.require(&node.acl, permission).map(|()| node)
    }

    fn create(&mut self, operation: &Operation) -> Result<Done, Error> {
        let mode = Mode::try_from(operation.mode).map_err(|_| Error::BadArguments)?;
        let is_ephemeral = matches!(mode, Mode::Ephemeral | Mode::EphemeralSequential);
        let is_sequential = matches!(
            mode,
            Mode::Sequential | Mode::EphemeralSequential | Mode::TtlSequential
        );
        let has_ttl = matches!(mode, Mode::Ttl | Mode::TtlSequential);
        let is_ttl_valid = operation
            .ttl_ms
            .map_or(!has_ttl, |ttl| has_ttl && (1..=TTL_MAX_MS).contains(&ttl));
        require(
            is_ttl_valid && (!is_ephemeral || self.session != 0),
            Error::BadArguments,
        )?;
        let parent = path::parent(&operation.path).ok_or(Error::BadArguments)?;
        // ZooKeeper rejects a NUL before it looks at the ACL or the parent, and other invalid characters afterwards.
        require(
            !level2::supports(self.level, Feature::Rules4) || !operation.path.contains('\0'),
            Error::BadArguments,
        )?;
        let acl = (!operation.inherits_acl)
            .then(|| self.caller.resolve(&operation.acl, self.level))
            .transpose()?;
        let parent = self.kv.node(parent);
        let suffix = match (is_sequential, parent) {
            (true, Some(parent)) => format!("{:010}", parent.sequence),
            _ => String::new(),
        };
        let path = operation.path.clone() + &suffix;
        let exists = self.kv.node(&path).is_some();
        if !self.caller.may_write(&path) {
            // Clients create the ancestors of their own nodes, and expect this error for those that exist.
            return Err(if exists && self.caller.may_see(&path) {
                Error::NodeExists
            } else {
                Error::NoAuth
            });
        }
        let parent = parent.ok_or(Error::NoNode)?;
        self.caller.require(&parent.acl, Permission::Create)?;
        require(path::is_valid(&path), Error::BadArguments)?;
        require(!exists, Error::NodeExists)?;
        let (zxid, time) = (self.zxid, self.time);
        let stat = Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            owner: if is_ephemeral { self.session } else { 0 },
            length: operation.data.as_ref().map_or(0, |data| data.len() as i32),
            ..Stat::default()
        };
        let node = Node {
            data: value(operation),
            acl: acl.unwrap_or_else(|| parent.acl.clone()),
            stat,
            is_container: mode == Mode::Container,
            ttl_ms: operation.ttl_ms,
            sequence: 0,
        };
        self.link(&path, node, |parent| {
            parent.sequence = parent.sequence.wrapping_add(1);
            parent.stat.pzxid = zxid;
        })?;
        Ok(Done { suffix, stat })
    }

    fn link(&mut self, path: &str, node: Node, count: impl FnOnce(&mut Node)) -> Result<(), Error> {
        let parent = path::parent(path).ok_or(Error::BadArguments)?;
        let owner = self.kv.node(parent).ok_or(Error::NoNode)?.stat.owner;
        require(owner == 0, Error::NoChildrenForEphemerals)?;
        self.check_quota(path, node.size(path), 0)?;
        self.kv.update(parent, |parent| {
            parent.stat.children += 1;
            count(parent);
        });
        let path = self.kv.insert(path, node);
        self.report(NodeEvent::Created, path);
        Ok(())
    }

    /// Removes an existing node that has no children.
    pub fn unlink(&mut self, path: &str) {
        let zxid = self.zxid;
        self.kv
            .update(path::parent(path).unwrap_or(path::ROOT), |parent| {
                parent.stat.children -= 1;
                parent.stat.pzxid = zxid;
            });
        self.report(NodeEvent::Deleted, Arc::from(path));
        self.kv.remove(path);
    }

    fn report(&mut self, event: NodeEvent, path: Arc<str>) {
        let restriction = |path: &str| {
            let acl = &self.kv.node(path)?.acl;
            Caller::default()
                .require(acl, Permission::Read)
                .is_err()
                .then(|| acl.clone())
        };
        let parent = path::parent(&path).filter(|_| event != NodeEvent::DataChanged);
        let audience = Audience {
            node: restriction(&path),
            parent: parent.and_then(restriction),
        };
        self.changes.push(Change::Node(event, path, audience));
    }

    fn delete(&mut self, operation: &Operation) -> Result<(), Error> {
        let path = operation.path.as_str();
        let parent = path::parent(path).filter(|_| !path::BUILT_IN.contains(&path));
        let parent = parent.ok_or(Error::BadArguments)?;
        // For other invalid paths, ZooKeeper reports that the node is missing.
        require(!path.contains('\0'), Error::BadArguments)?;
        require(self.caller.may_write(path), Error::NoAuth)?;
        let parent = self.kv.node(parent).ok_or(Error::NoNode)?;
        self.caller.require(&parent.acl, Permission::Delete)?;
        let stat = self.kv.node(path).ok_or(Error::NoNode)?.stat;
        check_version(operation, stat.version)?;
        require(stat.children == 0, Error::NotEmpty)?;
        self.unlink(path);
        Ok(())
    }

    fn check(&self, operation: &Operation) -> Result<Stat, Error> {
        require(path::is_valid(&operation.path), Error::BadArguments)?;
        let stat = self.kv.readable(self.caller, &operation.path)?.stat;
        check_version(operation, stat.version).map(|()| stat)
    }

    fn set_data(&mut self, operation: &Operation) -> Result<Stat, Error> {
        let node = self.writable(&operation.path, Permission::Write)?;
        check_version(operation, node.stat.version)?;
        let length = operation.data.as_ref().map_or(0, Bytes::len);
        self.check_quota(&operation.path, length as u64, node.stat.length as u64)?;
        let (zxid, time) = (self.zxid, self.time);
        let (path, stat) = self.kv.update(&operation.path, |node| {
            node.data = value(operation);
            node.stat.version = node.stat.version.wrapping_add(1);
            (node.stat.mzxid, node.stat.mtime) = (zxid, time);
        });
        self.report(NodeEvent::DataChanged, path);
        Ok(stat)
    }

    fn set_acl(&mut self, operation: &Operation) -> Result<Stat, Error> {
        let path = operation.path.as_str();
        require(path::is_valid(path), Error::BadArguments)?;
        let acl = self.caller.resolve(&operation.acl, self.level)?;
        let node = self.writable(path, Permission::Admin)?;
        check_version(operation, node.stat.aversion)?;
        let mut changed = Node {
            acl,
            ..node.clone()
        };
        changed.stat.aversion = changed.stat.aversion.wrapping_add(1);
        self.check_quota(path, changed.size(path), node.size(path))?;
        Ok(self.kv.update(path, |node| *node = changed).1)
    }

    fn create_parents(&mut self, path: &str) -> Result<(), Error> {
        require(path::is_valid(path), Error::BadArguments)?;
        let missing = path::ancestors(path)
            .skip(1)
            .take_while(|it| self.kv.node(it).is_none());
        for parent in Vec::from_iter(missing).into_iter().rev() {
            let operation = Operation::new(Kind::Create, parent);
            self.create(&Operation {
                inherits_acl: true,
                ..operation
            })?;
        }
        Ok(())
    }

    fn delete_below(&mut self, path: &str) -> Result<(), Error> {
        require(path::is_valid(path), Error::BadArguments)?;
        require(self.caller.may_write(path), Error::NoAuth)?;
        let paths: Vec<Arc<str>> = self
            .kv
            .descendants(path)
            .map(|(path, _)| Arc::clone(path))
            .collect();
        let mut deepest_first = paths.iter().rev();
        deepest_first.try_for_each(|path| self.delete(&Operation::new(Kind::Delete, &**path)))
    }

    /// The root keeps its value and ACL. Children that are not imported count as deleted.
    fn import(&mut self, operation: &Operation) -> Result<Stat, Error> {
        let path = operation.path.as_str();
        require(self.caller.is_super, Error::NoAuth)?;
        let source = operation
            .stat
            .as_deref()
            .filter(|it| path::is_valid(path) && it.mzxid.max(it.pzxid) < self.zxid);
        let source = *source.ok_or(Error::BadArguments)?;
        let sequence = ((i64::from(source.cversion) + i64::from(source.children)) / 2) as i32;
        let acl = self.caller.resolve(&operation.acl, self.level)?;
        match self.kv.node(path) {
            Some(own) if path == path::ROOT || (own.data == operation.data && own.acl == acl) => {}
            Some(_) => return Err(Error::NodeExists),
            None => {
                let stat = Stat {
                    owner: 0,
                    children: 0,
                    ..source
                };
                let node = Node {
                    data: value(operation),
                    acl,
                    stat,
                    ..Node::default()
                };
                self.link(path, node, |parent| {
                    parent.sequence = parent.sequence.max(parent.stat.children)
                })?;
            }
        }
        Ok(self
            .kv
            .update(path, |node| node.sequence = node.sequence.max(sequence))
            .1)
    }
}
