//! The settings of the coordination store and of the ZooKeeper port.

use std::net::SocketAddr;

use shoal_kv::{Scope, path};

use crate::settings::Settings;

/// The settings of the store, on a master.
#[derive(Clone, Debug)]
pub struct KvSettings {
    /// The size limit in bytes.
    pub quota: u64,
    /// Writes per second.
    pub write_rate: u32,
    /// The address of the ZooKeeper port.
    pub zookeeper: Option<SocketAddr>,
    /// Whether that port uses TLS.
    pub uses_tls: bool,
    /// The address of a further port, with TLS.
    pub tls_address: Option<SocketAddr>,
    /// Bytes of the longest request.
    pub frame_bytes: usize,
    /// The longest session timeout.
    pub max_session_timeout: std::time::Duration,
    /// What its clients may do without a token.
    pub anonymous: Vec<Scope>,
    /// The node below which serversets are announced.
    pub serversets: String,
}

impl KvSettings {
    pub(crate) fn of(settings: &Settings) -> KvSettings {
        let is_secure = settings.tls || settings.credentials.is_some() || settings.acls.is_some();
        let mut anonymous = settings.zookeeper_anonymous.clone();
        if anonymous.is_empty() && !is_secure {
            anonymous.push(Scope {
                path: path::ROOT.to_owned(),
                may_write: true,
            });
        }
        KvSettings {
            quota: settings.kv_quota.0,
            write_rate: settings.kv_write_rate.0,
            zookeeper: settings.zookeeper,
            uses_tls: settings.zookeeper_tls,
            tls_address: settings.zookeeper_tls_address,
            frame_bytes: settings.zookeeper_max_frame.0.0 as usize,
            max_session_timeout: settings.zookeeper_max_session_timeout.0.time,
            anonymous,
            serversets: settings.zookeeper_serversets.0.clone(),
        }
    }
}
