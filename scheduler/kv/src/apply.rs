//! Applies commands: sessions, expiry, and the atomicity of transactions.

use std::sync::Arc;

use shoal_api::{Incarnation, Timestamp};

use crate::operations::Editor;
use crate::{
    Acl, Action, Attach, Caller, Error, Expire, Kind, Kv, Node, Open, Outcome, Permission, Session,
    Stat, Transaction, Verdict, Write, level2, limits, path,
};

/// The zxids of an incarnation start at its number shifted by this. They stay below 2^53, so JSON holds them.
const INCARNATION_SHIFT: u32 = 28;

/// What happened to a node. The numbers are ZooKeeper's event types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// It was created.
    Created = 1,
    /// It was deleted.
    Deleted = 2,
    /// Its value was set.
    DataChanged = 3,
}

/// One effect of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Of the node with this path.
    Node(NodeEvent, Arc<str>, Audience),
    /// This session has closed or moved.
    Session(i64),
    /// A snapshot replaced the store, so its changes are unknown.
    Unknown,
}

/// The ACLs at the time of a change, which decide who learns of it. `None` if everybody may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audience {
    /// That of the node.
    pub node: Option<Vec<Acl>>,
    /// That of its parent.
    pub parent: Option<Vec<Acl>>,
}

/// The store after a ledger entry, and how the entry changed it.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The store.
    pub kv: Kv,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

impl Kv {
    /// Applies a command that was proposed at `wall`, and appends its effects to `changes`.
    pub fn apply(
        &mut self,
        action: Action,
        (incarnation, wall): (Incarnation, Timestamp),
        changes: &mut Vec<Change>,
    ) -> Outcome {
        if self.node_count() == 0 {
            self.create_built_in_nodes(incarnation);
        }
        let result = match action {
            Action::Open(open) => self.open(open),
            Action::Attach(attach) => self.attach(&attach, changes),
            Action::Close(close) => self.check_epoch(close.session, close.epoch).map(|()| {
                self.close(close.session, changes);
                Outcome::default()
            }),
            Action::Expire(expire) => Ok(self.expire(&expire, wall, changes)),
            Action::Write(write) => self.apply_write(&write, wall, changes),
        };
        let outcome = result.unwrap_or_else(|error| Outcome {
            error: Some(error.into()),
            ..Outcome::default()
        });
        Outcome {
            zxid: self.zxid(),
            ..outcome
        }
    }

    /// After a restore: closes all sessions, and moves the zxid above those that the lost history gave out.
    pub fn begin_incarnation(&mut self, incarnation: Incarnation, changes: &mut Vec<Change>) {
        if self.node_count() > 0 {
            self.set_zxid(first_zxid(incarnation).max(self.zxid() + (1 << INCARNATION_SHIFT)));
            for session in Vec::from_iter(self.sessions().map(|(id, _)| id)) {
                self.close(session, changes);
            }
        }
    }

    fn create_built_in_nodes(&mut self, incarnation: Incarnation) {
        self.set_zxid(first_zxid(incarnation));
        for path in path::BUILT_IN {
            let is_child = |other: &&&str| **other != path && path::parent(other) == Some(path);
            let children = path::BUILT_IN.iter().filter(is_child).count() as i32;
            let permissions = if path == path::ROOT {
                Acl::ALL
            } else {
                Permission::Read as i32
            };
            let node = Node {
                data: Some(bytes::Bytes::new()),
                acl: Acl::world(permissions),
                stat: Stat {
                    children,
                    cversion: children,
                    ..Stat::default()
                },
                sequence: children,
                ..Node::default()
            };
            self.insert(path, node);
        }
    }

    fn next_zxid(&mut self) -> i64 {
        let zxid = self.zxid() + 1;
        self.set_zxid(zxid);
        zxid
    }

    fn open(&mut self, open: Open) -> Result<Outcome, Error> {
        if open.seen > self.zxid() {
            return Err(Error::ClientAhead);
        }
        let is_full = self.session_count() >= limits::SESSIONS
            || self.sessions_of(&open.address) >= limits::SESSIONS_PER_ADDRESS;
        if is_full && !open.is_internal {
            return Err(Error::QuotaExceeded);
        }
        let [shortest, longest] =
            [limits::TIMEOUT_MIN, limits::TIMEOUT_MAX].map(|it| it.as_millis() as u32);
        let session = Session {
            timeout_ms: open
                .timeout_ms
                .min(open.max_timeout_ms.unwrap_or(longest))
                .max(shortest),
            password: open.password,
            address: open.address,
            epoch: 0,
        };
        let id = self.next_zxid();
        self.set_session(id, session);
        Ok(Outcome {
            sessions: vec![id],
            ..Outcome::default()
        })
    }

    fn attach(&mut self, attach: &Attach, changes: &mut Vec<Change>) -> Result<Outcome, Error> {
        // Before `seen`, so that a client of a lost or replaced cluster learns that its session is over.
        let session = self
            .session(attach.session)
            .filter(|it| it.password == attach.password);
        let session = session.ok_or(Error::SessionExpired)?.clone();
        if attach.seen > self.zxid() {
            return Err(Error::ClientAhead);
        }
        let epoch = session.epoch + 1;
        self.next_zxid();
        self.set_session(attach.session, Session { epoch, ..session });
        changes.push(Change::Session(attach.session));
        Ok(Outcome {
            sessions: vec![attach.session],
            epoch,
            ..Outcome::default()
        })
    }

    fn check_epoch(&self, session: i64, epoch: u64) -> Result<(), Error> {
        let session = self.session(session).ok_or(Error::SessionExpired)?;
        (session.epoch == epoch)
            .then_some(())
            .ok_or(Error::SessionMoved)
    }

    fn close(&mut self, session: i64, changes: &mut Vec<Change>) {
        changes.push(Change::Session(session));
        self.unlink_all(self.ephemerals(session).cloned().collect(), changes);
        self.remove_session(session);
    }

    fn unlink_all(&mut self, paths: Vec<Arc<str>>, changes: &mut Vec<Change>) {
        let (zxid, caller) = (self.next_zxid(), &Caller::admin());
        let mut editor = Editor {
            kv: self,
            changes,
            caller,
            zxid,
            time: 0,
            session: 0,
            quota: 0,
            shares: &[],
            level: 0,
        };
        paths.iter().for_each(|path| editor.unlink(path));
    }

    fn expire(&mut self, expire: &Expire, wall: Timestamp, changes: &mut Vec<Change>) -> Outcome {
        for session in &expire.sessions {
            if self.session(*session).is_some() {
                self.close(*session, changes);
            }
        }
        if expire.sweep {
            let paths = self
                .expired(wall)
                .take(limits::SWEPT_NODES)
                .cloned()
                .collect();
            self.unlink_all(paths, changes);
        }
        Outcome::default()
    }

    fn apply_write(
        &mut self,
        write: &Write,
        wall: Timestamp,
        changes: &mut Vec<Change>,
    ) -> Result<Outcome, Error> {
        if write.session != 0 {
            self.check_epoch(write.session, write.epoch)?;
        }
        if write.source_zxid > self.zxid() {
            // Half of the range stays for later changes.
            if !write.caller.is_super || write.source_zxid > i64::MAX / 2 {
                return Err(Error::BadArguments);
            }
            self.set_zxid(write.source_zxid);
        }
        write
            .shares
            .iter()
            .for_each(|share| self.track(&share.path));
        let mut room = level2::result_bytes(write.level);
        let verdicts = write
            .transactions
            .iter()
            .map(|it| self.transact(write, it, wall, &mut room, changes));
        Ok(Outcome {
            verdicts: verdicts.collect(),
            ..Outcome::default()
        })
    }

    /// `room` is the number of bytes that are left for results.
    fn transact(
        &mut self,
        write: &Write,
        transaction: &Transaction,
        wall: Timestamp,
        room: &mut usize,
        changes: &mut Vec<Change>,
    ) -> Verdict {
        let operations = transaction.operations.as_slice();
        // These check everything before they change anything.
        let is_simple = matches!(operations, [only] if !matches!(only.kind(), Kind::CreateParents | Kind::DeleteBelow));
        let before = (!is_simple).then(|| self.clone());
        let (zxid, first_change) = (self.zxid() + 1, changes.len());
        let mut editor = Editor {
            kv: self,
            changes,
            caller: &write.caller,
            zxid,
            time: wall.as_nanos() / 1_000_000,
            session: write.session,
            quota: write.quota,
            shares: &write.shares,
            level: write.level,
        };
        let mut done = Vec::new();
        let result = operations.iter().try_for_each(|operation| {
            if *room == 0 || operations.len() > level2::operations(write.level) {
                return Err(Error::BadArguments);
            }
            let result = editor.apply(operation)?;
            *room = room.saturating_sub(prost::encoding::message::encoded_len(3, &result));
            done.push(result);
            Ok(())
        });
        match (result, before) {
            (Ok(()), _) => self.set_zxid(zxid),
            (Err(_), Some(before)) => {
                *self = before;
                changes.truncate(first_change);
            }
            (Err(_), None) => {}
        }
        Verdict {
            zxid: self.zxid(),
            error: result.err().map(Into::into),
            done,
        }
    }
}

fn first_zxid(incarnation: Incarnation) -> i64 {
    (incarnation.0.min(1 << 24) as i64) << INCARNATION_SHIFT
}
