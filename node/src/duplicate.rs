//! Refuses to start a node on a copy of a running node's data directory.

use shoal_config::node::NodeConfig;
use shoal_disk::DataDirectory;
use shoal_gossip_shell::gossip::duplicate::{Search, Verdict};
use shoal_gossip_shell::gossip::join_file;
use shoal_gossip_shell::gossip::memory::Memory;
use shoal_gossip_shell::limits::DUPLICATE_ROUND_IN_PLACE;
use shoal_host::failure::{Exit, Failure};
use shoal_membership::EncryptionConfig;
use tokio::time::timeout;

use crate::address::restart;

/// Checks that no other process runs with the identity in the node's data directory. This must happen before the
/// node raises its generation or opens a port.
///
/// # Errors
/// Another process runs as this node or may do so, or the directory cannot be used.
pub async fn refuse(config: &NodeConfig, secrecy: EncryptionConfig) -> Result<(), Failure> {
    if DataDirectory::look(&config.data)
        .map_err(Failure::of_storage)?
        .is_none()
    {
        return Ok(());
    }
    let data = DataDirectory::hold(&config.data).map_err(Failure::of_storage)?;
    let mut members = Memory::load(&config.data).addresses();
    members.extend(config.join.iter().cloned());
    if let Some(file) = &config.join_file {
        members.extend(join_file::seeds(file.clone()).await);
    }
    let search = Search {
        node: data.identity().node,
        label: config.gossip_label(),
        secrecy,
        own: config.gossip_advertise,
        previous: data.last_address(),
        members,
    };
    let verdict = match restart::is_restarted() {
        // This process has just left the previous address, so silence there is expected. An answer still exposes a
        // clone of a running virtual machine.
        true => timeout(DUPLICATE_ROUND_IN_PLACE, search.run())
            .await
            .unwrap_or(Ok(Verdict::Unique)),
        false => search.run().await,
    };
    let verdict = verdict.map_err(|error| {
        let error = format!("cannot check whether this node runs elsewhere: {error}");
        Failure::new(Exit::Failed, error, "")
    })?;
    let folder = config.data.display();
    match verdict {
        Verdict::Unique => Ok(()),
        Verdict::Isolated => {
            tracing::warn!(
                "no member is reachable; assuming that this node does not run elsewhere"
            );
            Ok(())
        }
        Verdict::Duplicate(original) => Err(Failure::of_storage(data.mark_as_copy(original))),
        Verdict::Unconfirmed(address) => Err(Failure::new(
            Exit::Failed,
            format!(
                "{folder} may be a copy: its node seems to run at {address}, but does not answer"
            ),
            format!(
                "if it is a copy, run `shoal reset {folder}`; if the node has moved, stop the old process; \
                 if another program uses that address now, remove {}",
                data.address_file().display()
            ),
        )),
    }
}
