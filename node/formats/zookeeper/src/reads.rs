//! Answers reads from this master's copy of the store, and sets their watches.

use bytes::BytesMut;
use shoal_kv::{Acl, Caller, Error, Kv, Node, NodeEvent, Permission, path};
use shoal_master::Conn;

use crate::limits;
use crate::reply::{self, code};
use crate::request::{Read, opcode};
use crate::watches::{CHILDREN_CHANGED, Watch, Watches};
use crate::wire::Writer;

/// The watcher type that stands for all.
const ANY_WATCH: i32 = 3;

/// The reads of one connection.
pub(crate) struct Reads<'a> {
    pub kv: &'a Kv,
    pub watches: &'a mut Watches,
    pub conn: Conn,
    pub session: i64,
    pub caller: &'a Caller,
}

impl<'a> Reads<'a> {
    /// Appends the reply.
    ///
    /// # Errors
    /// The code of a reply that the caller must append.
    pub fn answer(
        &mut self,
        out: &mut BytesMut,
        (xid, opcode): (i32, i32),
        read: &Read,
    ) -> Result<(), i32> {
        let zxid = self.kv.zxid();
        match read {
            Read::Node(path, watch) => {
                let node = self.find(opcode, path, *watch)?;
                self.describe(
                    &mut reply::header(out, xid, zxid, code::OK),
                    opcode,
                    path,
                    node,
                );
            }
            Read::Multi(parts) => self.multi(&mut reply::header(out, xid, zxid, code::OK), parts),
            Read::Ephemerals(prefix) => {
                let paths = self
                    .kv
                    .ephemerals(self.session)
                    .filter(|it| it.starts_with(prefix.trim()));
                reply::header(out, xid, zxid, code::OK).strings(paths.map(|it| &**it));
            }
            Read::WhoAmI => {
                let mut frame = reply::header(out, xid, zxid, code::OK);
                let ids = self.caller.ids.iter().filter(|id| !id.is_alias);
                frame.int(ids.clone().count() as i32);
                for id in ids {
                    let user = id.id.split(':').next().filter(|_| id.scheme == "digest");
                    frame.string(&id.scheme).string(user.unwrap_or(&id.id));
                }
            }
            Read::AddWatch(path, mode) => {
                let watch = usize::try_from(*mode)
                    .ok()
                    .and_then(|it| [Watch::Persistent, Watch::Recursive].get(it));
                self.watch(path, *watch.ok_or(Error::BadArguments)?)?;
                reply::header(out, xid, zxid, code::OK).int(code::OK);
            }
            Read::FindWatches(path, wanted) => return Err(self.find_watches(opcode, path, *wanted)),
            Read::SetWatches(seen, lists) => {
                self.restore_watches(out, *seen, lists)?;
                return Err(code::OK);
            }
            Read::Ping => return Err(code::OK),
            Read::Reconfig => return Err(code::RECONFIG_DISABLED),
        }
        Ok(())
    }

    fn watch(&mut self, path: &str, watch: Watch) -> Result<(), Error> {
        self.caller
            .may_read(path)
            .then_some(())
            .ok_or(Error::NoAuth)?;
        self.watches.add(self.conn, path, watch)
    }

    fn find(&mut self, opcode: i32, path: &str, is_watched: bool) -> Result<&'a Node, Error> {
        let (kv, caller) = (self.kv, self.caller);
        if opcode == opcode::EXISTS {
            if path.contains('\0') {
                return Err(Error::BadArguments);
            }
            caller.may_see(path).then_some(()).ok_or(Error::NoAuth)?;
            is_watched
                .then(|| self.watch(path, Watch::Data))
                .transpose()?;
            return kv.node(path).ok_or(Error::NoNode);
        }
        let node = kv.readable(caller, path).or_else(|error| {
            let node = kv
                .node(path)
                .filter(|_| opcode == opcode::GET_ACL && caller.may_read(path));
            node.filter(|it| caller.require(&it.acl, Permission::Admin).is_ok())
                .ok_or(error)
        })?;
        let watch = if opcode == opcode::GET_DATA {
            Watch::Data
        } else {
            Watch::Children
        };
        is_watched.then(|| self.watch(path, watch)).transpose()?;
        Ok(node)
    }

    fn describe(&self, frame: &mut Writer<'_>, opcode: i32, path: &str, node: &Node) {
        let names = || self.kv.children(path).map(|(child, _)| path::name(child));
        match opcode {
            opcode::GET_DATA => frame.buffer(node.data.as_deref()).stat(&node.stat),
            opcode::GET_CHILDREN => frame.strings(names()),
            opcode::GET_CHILDREN2 => frame.strings(names()).stat(&node.stat),
            opcode::GET_ACL => frame.acl(&self.shown(&node.acl)).stat(&node.stat),
            opcode::COUNT_DESCENDANTS => frame.int(self.kv.descendants(path).count() as i32),
            _ => frame.stat(&node.stat),
        };
    }

    /// Only a caller that may change an ACL sees the hashes in it.
    fn shown(&self, acl: &[Acl]) -> Vec<Acl> {
        let mut shown = acl.to_vec();
        if self.caller.require(acl, Permission::Admin).is_err() {
            for entry in shown.iter_mut().filter(|it| it.scheme == "digest") {
                entry.id = format!("{}:x", entry.id.split(':').next().unwrap_or_default());
            }
        }
        shown
    }

    fn multi(&mut self, frame: &mut Writer<'_>, parts: &[(i32, String, bool)]) {
        for (opcode, path, is_watched) in parts {
            let has_room = (frame.written() < limits::OUTBOX_BYTES / 2)
                .then_some(())
                .ok_or(Error::QuotaExceeded);
            match has_room.and_then(|()| self.find(*opcode, path, *is_watched)) {
                Ok(node) => self.describe(
                    frame.int(*opcode).bool(false).int(code::OK),
                    *opcode,
                    path,
                    node,
                ),
                Err(error) => drop(
                    frame
                        .int(-1)
                        .bool(false)
                        .int(error.into())
                        .int(error.into()),
                ),
            }
        }
        frame.int(-1).bool(true).int(-1);
    }

    fn find_watches(&mut self, opcode: i32, path: &str, wanted: i32) -> i32 {
        let mut code = code::NO_WATCHER;
        for watch in Watch::ALL
            .into_iter()
            .filter(|it| wanted == ANY_WATCH || wanted == *it as i32)
        {
            if self.watches.has(self.conn, path, watch) {
                code = code::OK;
            }
            if opcode == opcode::REMOVE_WATCHES {
                self.watches.remove(self.conn, path, watch);
            }
        }
        code
    }

    /// Sends the events that the client missed, and sets the other watches again.
    fn restore_watches(
        &mut self,
        out: &mut BytesMut,
        seen: i64,
        lists: &[Vec<String>],
    ) -> Result<(), Error> {
        const EXISTS: usize = 1;
        let types = [
            Watch::Data,
            Watch::Data,
            Watch::Children,
            Watch::Persistent,
            Watch::Recursive,
        ];
        for (list, (paths, watch)) in lists.iter().zip(types).enumerate() {
            // Skip unreadable paths. Clients authenticate before they restore their watches.
            for path in paths.iter().filter(|it| self.caller.may_read(it)) {
                let missed = match (watch, self.kv.node(path).map(|node| node.stat)) {
                    (Watch::Persistent | Watch::Recursive, _) => None,
                    (_, stat) if list == EXISTS => stat.map(|_| NodeEvent::Created as i32),
                    (_, None) => Some(NodeEvent::Deleted as i32),
                    (Watch::Data, Some(stat)) => {
                        (stat.mzxid > seen).then_some(NodeEvent::DataChanged as i32)
                    }
                    (Watch::Children, Some(stat)) => {
                        (stat.pzxid > seen).then_some(CHILDREN_CHANGED)
                    }
                };
                match missed {
                    Some(event) => reply::event(out, event, path),
                    None => self.watches.add(self.conn, path, watch)?,
                }
            }
        }
        Ok(())
    }
}
