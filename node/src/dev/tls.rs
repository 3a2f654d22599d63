//! `shoal dev --tls`: certificates for the nodes, and a context for the clients.

use std::path::Path;

use shoal_client::client::Client;
use shoal_client::context::Context;
use shoal_client::contexts::ADMIN_FILE;
use shoal_client::target::Target;
use shoal_config::settings::Settings;
use shoal_host::failure::Failure;
use shoal_host::roles::NodeRoles;
use shoal_security::offline::OfflineCa;

/// Gives a node a certificate, if it uses TLS and has none.
pub fn provision(node: &Settings) -> Result<(), Failure> {
    let Some(cluster) = node.data.parent().filter(|_| node.tls) else {
        return Ok(());
    };
    let (roles, host) = (NodeRoles::of(&node.roles), node.peer.ip().to_string());
    OfflineCa::open(cluster)?.provision(&node.data, roles, &host)
}

/// Writes the admin context into the cluster's directory, and returns a client that uses it.
pub fn client(cluster: &Path, masters: &str) -> Result<Client, Failure> {
    let (ca, file) = (OfflineCa::open(cluster)?, cluster.join(ADMIN_FILE));
    let addresses = masters.split(',').map(|it| format!("https://{it}"));
    let token = Some(ca.admin_token().to_owned());
    Context::new(addresses.collect(), ca.authority().trusted_pem(), token).save(&file)?;
    let target = Target {
        context: Some(file.display().to_string()),
        ..Target::default()
    };
    target.client()
}
