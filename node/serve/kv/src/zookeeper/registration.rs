//! Keeps this master's ephemeral node below `/mesos`, through which clients with a `zk://` URL find a master.
//!
//! They use the node with the lowest number. That master need not lead, because every master serves every request.

use std::net::IpAddr;

use serde_json::json;
use shoal_host::entropy;
use shoal_kv::{Acl, Action, Caller, Close, Kind, Mode, Open, Operation, Permission, Write};
use shoal_master::KvRequest;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::time::{sleep, timeout};

use crate::limits;

const PARENT: &str = "/mesos";

pub(super) async fn keep(api: &Api, master: &Mailbox) {
    loop {
        if hold(api, master).await.is_none() {
            sleep(limits::REGISTRATION_RENEWAL / 4).await;
        }
    }
}

/// Returns when the session has ended. `None` if none was opened.
async fn hold(api: &Api, master: &Mailbox) -> Option<()> {
    let password = entropy::bits().to_be_bytes().into();
    let open = Open {
        password,
        address: "master".to_owned(),
        ..Open::default()
    };
    let session = *master
        .kv(KvRequest::Internal(Action::Open(open)))
        .await
        .ok()?
        .sessions
        .first()?;
    let acl = || Acl::world(Permission::Read as i32);
    let own = Operation {
        data: Some(describe(api, session).await.into()),
        mode: Mode::EphemeralSequential.into(),
        acl: acl(),
        ..Operation::new(Kind::Create, format!("{PARENT}/json.info_"))
    };
    let parent = [Kind::Put, Kind::SetAcl].map(|kind| Operation {
        acl: acl(),
        ..Operation::new(kind, PARENT)
    });
    let write = Write {
        session,
        ..Write::of(Caller::admin(), parent.into_iter().chain([own]).collect())
    };
    let mut is_registered = false;
    loop {
        if !is_registered {
            // A write with an unknown outcome is not repeated: its session expires, and takes the node with it.
            let Ok(outcome) = master
                .kv(KvRequest::Internal(Action::Write(write.clone())))
                .await
            else {
                return Some(());
            };
            is_registered = outcome
                .verdicts
                .first()
                .is_some_and(|it| it.failure().is_none());
        }
        let dropped = api.dropped_drivers.notified();
        if timeout(limits::REGISTRATION_RENEWAL, dropped).await.is_ok() {
            // A v0 driver subscribes again only when the lowest node has another number.
            let close = Action::Close(Close { session, epoch: 0 });
            let _expires_otherwise = master.kv(KvRequest::Internal(close)).await;
            return Some(());
        }
        if master
            .kv(KvRequest::Touch(vec![session]))
            .await
            .is_ok_and(|it| it.sessions.is_empty())
        {
            return Some(());
        }
    }
}

/// Mesos' `MasterInfo`. Its `ip` is the IPv4 address in network byte order, read as a little-endian number.
async fn describe(api: &Api, session: i64) -> String {
    let http = api.board.http();
    let (host, port) = (http.host.to_string(), http.port);
    let addresses = tokio::net::lookup_host((host.as_str(), port)).await;
    let address = addresses.ok().and_then(|all| all.map(|it| it.ip()).min());
    let number = match address {
        Some(IpAddr::V4(address)) => u32::from_le_bytes(address.octets()),
        Some(IpAddr::V6(_)) | None => 0,
    };
    let ip = address.map_or(host.clone(), |it| it.to_string());
    let info = json!({
        "address": { "hostname": host, "ip": ip, "port": port },
        "hostname": host,
        "id": format!("shoal-{session}"),
        "ip": number,
        "pid": format!("master@{ip}:{port}"),
        "port": port,
        "version": shoal_mesos::master::MESOS_VERSION,
    });
    info.to_string()
}
