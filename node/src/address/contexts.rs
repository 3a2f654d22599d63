//! Keeps the contexts beside a master's configuration file pointed at that master.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use shoal_client::context::Context;
use shoal_client::contexts::{ADMIN_FILE, NODE_FILE};
use shoal_config::node::NodeConfig;
use shoal_pki::TrustStore;

/// Replaces the master's former addresses. They are still in its certificate, until the master starts and renews it.
pub fn update(config: &NodeConfig, file: &Path) {
    let trust = (config.tls && config.roles.master).then(|| TrustStore::open(&config.data));
    let Some(Ok(trust)) = trust else {
        return;
    };
    let (state, wanted, api) = (
        trust.current(),
        config.certificate_hosts(),
        &config.http.advertise,
    );
    let former = state.info.hosts.iter().filter(|it| !wanted.contains(it));
    let url = |ip: IpAddr| format!("https://{}", SocketAddr::new(ip, api.port));
    let former: Vec<String> = former.flat_map(|it| it.parse()).map(url).collect();
    for path in [ADMIN_FILE, NODE_FILE].map(|name| file.with_file_name(name)) {
        if !former.is_empty()
            && path.exists()
            && let Err(failure) = Context::readdress(&path, &former, &format!("https://{api}"))
        {
            let hint = format!("add https://{api} to `addresses` in that file");
            tracing::warn!(hint, "{}", failure.error);
        }
    }
}
