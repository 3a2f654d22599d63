//! The four-letter words with which monitoring tools query a ZooKeeper server.

use shoal_master::{Answer, Request};

use super::hub::Hub;

/// The release of ZooKeeper whose protocol this is. Clients parse it.
const VERSION: &str = concat!("3.8.0-shoal-", env!("CARGO_PKG_VERSION"));

pub(super) async fn answer(hub: &Hub, word: &[u8]) -> String {
    match word {
        b"ruok" => return "imok".to_owned(),
        b"envi" => return format!("Environment:\nzookeeper.version={VERSION}\n"),
        b"isro" | b"srvr" | b"stat" | b"mntr" => {}
        _ => {
            return format!(
                "{} is not supported; use ruok, isro, envi, srvr, stat or mntr\n",
                String::from_utf8_lossy(word)
            );
        }
    }
    let leadership = hub.api.board.leadership().filter(|it| it.leader.is_some());
    let (Some(leadership), Answer::State(view)) =
        (leadership, hub.master.ask(Request::ReadStale).await)
    else {
        let text = if word == b"isro" {
            "null"
        } else {
            "This ZooKeeper instance is not currently serving requests\n"
        };
        return text.to_owned();
    };
    let mode = if leadership.leading {
        "leader"
    } else {
        "follower"
    };
    let (kv, connections) = (&view.state.kv, hub.connections());
    let (zxid, nodes) = (kv.zxid(), kv.node_count());
    match word {
        b"isro" => "rw".to_owned(),
        b"mntr" => format!(
            "zk_version\t{VERSION}\nzk_server_state\t{mode}\nzk_znode_count\t{nodes}\nzk_watch_count\t{}\n\
             zk_num_alive_connections\t{connections}\nzk_global_sessions\t{}\nzk_approximate_data_size\t{}\n",
            hub.server.borrow().watch_count(),
            kv.session_count(),
            kv.bytes()
        ),
        _ => format!(
            "Zookeeper version: {VERSION}\nConnections: {connections}\nZxid: {zxid:#x}\nMode: {mode}\nNode count: {nodes}\n"
        ),
    }
}
