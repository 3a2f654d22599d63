//! Source: ours: an instance has one member in its serverset, which stays while it serves. The nodes of other announcers
//! are left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{HostPort, InstanceId};
use shoal_controllers::serversets::Endpoint;
use shoal_master::State;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "serversets keep one member for each serving instance";
pub(crate) const ROOT: &str = "/serversets";
const ANNOUNCED: [&str; 2] = ["/db", "/logs"];

/// The number of an instance, and its shard.
type Member = (u64, Option<u64>);

/// The announced ports. The host of each backend is the number of its instance.
pub(crate) fn endpoints(state: &State) -> Vec<Endpoint> {
    let address = |id: InstanceId| {
        (
            id,
            HostPort {
                host: id.number.to_string().into(),
                port: 80,
            },
        )
    };
    let all = state
        .services
        .services()
        .filter(|it| ANNOUNCED.contains(&it.0.as_str()));
    let all = all.map(|(id, row)| {
        let instances = state.services.instances_of(row.number);
        let serving = instances.filter(|it| it.1.placed().is_some_and(|it| it.serves()));
        Endpoint {
            service: id.clone(),
            name: "http".to_owned(),
            backends: serving.map(|it| address(it.0)).collect(),
        }
    });
    all.collect()
}

/// The members that the store should have.
pub(crate) fn serving(state: &State) -> BTreeSet<Member> {
    let all = endpoints(state).into_iter().flat_map(|it| it.backends);
    all.map(|(id, _)| (id.number, state.services.index_of(id).map(u64::from)))
        .collect()
}

/// Every node below the root, with the member that it announces.
pub(crate) fn members(state: &State) -> impl Iterator<Item = (&Arc<str>, Option<Member>)> {
    let parse = |data: &[u8]| {
        let value: serde_json::Value = serde_json::from_slice(data).ok()?;
        Some((
            value["serviceEndpoint"]["host"].as_str()?.parse().ok()?,
            value["shard"].as_u64(),
        ))
    };
    state
        .kv
        .descendants(ROOT)
        .map(move |(path, node)| (path, node.data.as_deref().and_then(parse)))
}

#[derive(Debug, Default)]
pub(super) struct ServingMembersStay {
    zxid: i64,
    /// The nodes that must stay, by path.
    pinned: BTreeMap<Arc<str>, Option<Member>>,
    /// All paths in the previous ledger.
    known: BTreeSet<Arc<str>>,
}

impl Invariant for ServingMembersStay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        if std::mem::replace(&mut self.zxid, state.kv.zxid()) != self.zxid {
            let (known, mut seen) = (std::mem::take(&mut self.known), BTreeSet::new());
            for (path, member) in members(state) {
                if member.is_some_and(|it| !seen.insert(it)) {
                    return Err(format!("{path} repeats {member:?}"));
                }
                if !known.contains(path) {
                    self.pinned.insert(Arc::clone(path), member);
                }
                self.known.insert(Arc::clone(path));
            }
            if let Some(lost) = self.pinned.iter().find(|it| !self.known.contains(it.0)) {
                return Err(format!("{lost:?} is deleted"));
            }
        }
        let serving = serving(state);
        self.pinned
            .retain(|_, member| member.is_none_or(|it| serving.contains(&it)));
        Ok(())
    }
}
