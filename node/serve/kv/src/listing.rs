//! `GET /shoal/v1/kv`: lists a subtree, after waiting for it to change if the caller asks for that.

use std::str::FromStr;
use std::sync::Arc;

use http::StatusCode;
use shoal_http::{query, reply};
use shoal_kv::{Applied, Caller, Change, Error, Kv, Node, Permission, path};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_v1::kv::{KvList, KvNode, KvStore, KvValue};
use tokio::sync::broadcast::Receiver;
use tokio::time::{Instant, sleep, timeout_at};

use crate::limits;
use crate::store::{self, Served, invalid};

#[derive(Clone)]
struct Listing {
    caller: Caller,
    path: String,
    depth: usize,
    has_values: bool,
    offset: usize,
}

fn parameter<T: FromStr>(asked: Option<&str>, key: &str) -> Served<Option<T>> {
    let parse = |text: String| {
        text.parse()
            .map_err(|_| invalid(format!("'{text:.40}' is not a valid `{key}`")))
    };
    query::query(asked, key).map(parse).transpose()
}

pub(crate) async fn answer(
    api: &Api,
    master: &Mailbox,
    caller: Caller,
    asked: Option<&str>,
) -> Served {
    if !query::is_readable(asked) {
        return Err(invalid("the query is not valid percent-encoded UTF-8"));
    }
    let listing = Listing {
        caller,
        path: parameter(asked, "path")?.unwrap_or(path::ROOT.to_owned()),
        depth: parameter(asked, "depth")?.unwrap_or(0),
        has_values: parameter(asked, "values")?.unwrap_or(true),
        offset: parameter(asked, "offset")?.unwrap_or(0),
    };
    let unchanged: Option<i64> = parameter(asked, "unchanged")?;
    let deadline = Instant::now() + limits::WATCH_WAIT;
    loop {
        let mut changes = api.board.watch_kv();
        let (kv, format_level) = store::read_with_level(master).await?;
        let own = listing.clone();
        let store = own.caller.is_super.then(|| KvStore {
            bytes: kv.bytes(),
            quota_bytes: api.facts.kv_quota,
            format_level,
        });
        let room = shoal_serve_core::listing::room(api).await?;
        let page = tokio::task::spawn_blocking(move || own.page(&kv)).await;
        drop(room);
        let page = page.expect("a listing does not panic");
        let page =
            page.map_err(|error| store::refusal(&format!("read {}", listing.path), error))?;
        if unchanged != Some(page.revision)
            || timeout_at(deadline, listing.changed(&mut changes))
                .await
                .is_err()
        {
            return Ok(reply::json(StatusCode::OK, &KvList { store, ..page }));
        }
        drop(changes);
        sleep(limits::WATCH_PAUSE).await;
    }
}

impl Listing {
    async fn changed(&self, feed: &mut Receiver<Arc<Applied>>) {
        let matters = |change: &Change| match change {
            Change::Node(_, changed, _) => path::is_within(changed, &self.path),
            Change::Session(_) => false,
            Change::Unknown => true,
        };
        while feed
            .recv()
            .await
            .is_ok_and(|applied| !applied.changes.iter().any(matters))
        {}
    }

    fn page(&self, kv: &Kv) -> Result<KvList, Error> {
        path::is_valid(&self.path)
            .then_some(())
            .ok_or(Error::BadArguments)?;
        // A token may list the ancestors of its prefix, although it cannot read those nodes.
        let top = match kv.readable(&self.caller, &self.path) {
            Err(Error::NoNode) => None,
            Err(Error::NoAuth)
                if !self.caller.may_read(&self.path) && self.caller.may_see(&self.path) =>
            {
                None
            }
            top => Some((self.path.as_str(), top?)),
        };
        let below = kv
            .descendants_within(&self.path, self.depth)
            .map(|(path, node)| (&**path, node));
        // Every page visits the whole subtree for its revision, so this must not look a node up again.
        let readable = below.filter(|(path, node)| {
            self.caller.may_read(path) && self.caller.require(&node.acl, Permission::Read).is_ok()
        });
        let (mut page, mut bytes) = (KvList::default(), 0);
        for (at, (path, node)) in top.into_iter().chain(readable).enumerate() {
            page.revision = page.revision.max(node.stat.mzxid).max(node.stat.pzxid);
            if page.nodes.len() == limits::PAGE_NODES || bytes >= limits::PAGE_BYTES {
                page.next = page.next.or(Some(at));
            } else if at >= self.offset {
                let acl: usize = node.acl.iter().map(|it| it.id.len()).sum();
                bytes += path.len()
                    + acl
                    + if self.has_values {
                        node.stat.length as usize
                    } else {
                        0
                    };
                page.nodes.push(self.describe(path, node));
            }
        }
        Ok(page)
    }

    fn describe(&self, path: &str, node: &Node) -> KvNode {
        let (stat, acl) = (&node.stat, node.acl.iter().filter(|_| self.caller.is_super));
        KvNode {
            path: path.to_owned(),
            value: node
                .data
                .as_deref()
                .filter(|_| self.has_values)
                .map(KvValue::of),
            size: stat.length,
            version: stat.version,
            acl_version: stat.aversion,
            children: stat.children,
            sequence: node.sequence,
            created_zxid: stat.czxid,
            modified_zxid: stat.mzxid,
            children_zxid: stat.pzxid,
            created_ms: stat.ctime,
            modified_ms: stat.mtime,
            session: Some(stat.owner).filter(|owner| *owner != 0),
            acl: acl.map(crate::acls::shown).collect(),
        }
    }
}
