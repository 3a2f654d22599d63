//! The four-letter words with which monitoring tools query a ZooKeeper server.
//!
//! They cannot carry a token. So they change nothing, and show no path, session id or identity.

use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;

use shoal_api::{RaftId, Timestamp};
use shoal_kv::path;
use shoal_master::{Answer, Request, View};

use super::hub::Hub;
use crate::limits;

/// The release of ZooKeeper whose protocol this is. Clients parse it.
const VERSION: &str = concat!("3.8.0-shoal-", env!("CARGO_PKG_VERSION"));

pub(super) async fn answer(hub: &Hub, word: &[u8]) -> String {
    let render: fn(&Status<'_>) -> String = match word {
        b"ruok" => return "imok".to_owned(),
        b"envi" => return format!("Environment:\nzookeeper.version={VERSION}\n"),
        b"isro" => |_| "rw".to_owned(),
        b"conf" => |it| it.configuration(),
        b"srvr" => |it| it.summary(""),
        b"stat" => |it| it.summary(&it.clients()),
        b"mntr" => |it| it.metrics() + &it.followers(),
        _ => {
            return format!(
                "{} is not supported; use ruok, isro, envi, conf, srvr, stat or mntr\n",
                String::from_utf8_lossy(word)
            );
        }
    };
    if let Answer::State(view) = hub.master.ask(Request::ReadStale).await
        && view.leader.is_some()
    {
        render(&Status { hub, view: &view })
    } else if word == b"isro" {
        "null".to_owned()
    } else {
        "This ZooKeeper instance is not currently serving requests\n".to_owned()
    }
}

/// A master that knows a leader.
struct Status<'a> {
    hub: &'a Hub,
    view: &'a View,
}

impl Status<'_> {
    fn id(&self) -> Option<RaftId> {
        let (masters, http) = (self.hub.api.board.masters(), self.hub.api.board.http());
        masters.iter().find(|it| it.http == http).map(|it| it.raft)
    }

    fn is_leader(&self) -> bool {
        !self.view.progress.is_empty()
    }

    fn mode(&self) -> &'static str {
        if self.is_leader() {
            "leader"
        } else if self.id().is_some_and(|id| !self.view.membership.votes(id)) {
            "observer"
        } else {
            "follower"
        }
    }

    fn configuration(&self) -> String {
        let settings = &self.hub.settings;
        let port = |address: Option<SocketAddr>| address.map_or(-1, |it| i32::from(it.port()));
        let fields: [Field<'_>; _] = [
            ("clientPort", &port(settings.plain)),
            ("secureClientPort", &port(settings.secure)),
            ("maxClientCnxns", &limits::ZOOKEEPER_CONNECTIONS_PER_ADDRESS),
            (
                "minSessionTimeout",
                &shoal_kv::limits::TIMEOUT_MIN.as_millis(),
            ),
            (
                "maxSessionTimeout",
                &settings.max_session_timeout.as_millis(),
            ),
        ];
        lines('=', &fields)
    }

    fn summary(&self, clients: &str) -> String {
        let (traffic, kv) = (self.hub.traffic.borrow(), &self.view.state.kv);
        format!(
            "Zookeeper version: {}\n{clients}Latency min/avg/max: {}\nReceived: {}\nSent: {}\nConnections: {}\n\
             Outstanding: {}\nZxid: {:#x}\nMode: {}\nNode count: {}\n",
            version(),
            traffic.latency.milliseconds().join("/"),
            traffic.received,
            traffic.sent,
            self.hub.connections(),
            traffic.outstanding(),
            kv.zxid(),
            self.mode(),
            kv.node_count(),
        )
    }

    /// Addresses are hidden unless anonymous clients may read the whole tree. Each client keeps its line, because
    /// zktop counts the lines.
    fn clients(&self) -> String {
        let is_public = self
            .hub
            .settings
            .anonymous
            .iter()
            .any(|it| it.path == path::ROOT);
        let (traffic, server) = (self.hub.traffic.borrow(), self.hub.server.borrow());
        let rows = traffic.clients.iter().map(|(conn, client)| {
            let address = if is_public {
                client.address
            } else {
                SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))
            };
            format!(
                " /{}:{}[{}](queued={},recved={},sent={})\n",
                address.ip().to_canonical(),
                address.port(),
                u8::from(server.has_room(*conn) == Some(true)),
                client.outstanding.len(),
                client.received,
                client.sent,
            )
        });
        format!("Clients:\n{}\n", String::from_iter(rows))
    }

    fn metrics(&self) -> String {
        let (traffic, kv) = (self.hub.traffic.borrow(), &self.view.state.kv);
        let [min, mean, max] = traffic.latency.milliseconds();
        let fields: [Field<'_>; _] = [
            ("zk_version", &version()),
            ("zk_server_state", &self.mode()),
            ("zk_min_latency", &min),
            ("zk_avg_latency", &mean),
            ("zk_max_latency", &max),
            ("zk_packets_received", &traffic.received),
            ("zk_packets_sent", &traffic.sent),
            ("zk_outstanding_requests", &traffic.outstanding()),
            ("zk_num_alive_connections", &self.hub.connections()),
            ("zk_global_sessions", &kv.session_count()),
            ("zk_znode_count", &kv.node_count()),
            ("zk_ephemerals_count", &kv.ephemeral_count()),
            ("zk_watch_count", &self.hub.server.borrow().watch_count()),
            ("zk_approximate_data_size", &kv.bytes()),
            ("zk_quorum_size", &self.view.membership.voters.len()),
        ];
        lines('\t', &fields)
    }

    /// Counts only the masters that answer the leader. Solr compares `zk_followers` with the number of followers and
    /// observers that it reaches. ZooKeeper 3.6 renamed that field to `zk_learners`.
    fn followers(&self) -> String {
        if !self.is_leader() {
            return String::new();
        }
        let view = self.view;
        let active = view
            .progress
            .iter()
            .filter(|it| it.active && Some(it.id) != view.leader);
        let count = active.clone().count();
        let synced = active.filter(|it| {
            !it.snapshot && it.matched.0 + limits::ZOOKEEPER_SYNCED_LAG >= view.index.0
        });
        let voters = synced
            .clone()
            .filter(|it| view.membership.votes(it.id))
            .count();
        let fields: [Field<'_>; _] = [
            ("zk_followers", &count),
            ("zk_learners", &count),
            ("zk_synced_followers", &voters),
            ("zk_synced_observers", &(synced.count() - voters)),
        ];
        lines('\t', &fields)
    }
}

type Field<'a> = (&'a str, &'a dyn Display);

fn lines(separator: char, fields: &[Field<'_>]) -> String {
    String::from_iter(
        fields
            .iter()
            .map(|(key, value)| format!("{key}{separator}{value}\n")),
    )
}

/// Parsers require a build time. The binary contains none, but packages keep it as the file's modification time.
fn version() -> String {
    let seconds = std::fs::metadata("/proc/self/exe").map_or(0, |it| it.mtime());
    let time = Timestamp::from_seconds(seconds as f64).to_string();
    format!("{VERSION}, built on {:.16} UTC", time.replace('T', " "))
}
