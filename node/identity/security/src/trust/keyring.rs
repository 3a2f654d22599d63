//! Makes the bundle's gossip keys the node's keyring.

use std::sync::Arc;

use shoal_gossip_shell::keyring::{Keys, Managed, Slot};
use shoal_membership::Key;
use shoal_pki::{Bundle, TrustStore};

/// The keyring that a bundle prescribes. During a migration it prescribes nothing.
pub fn of(bundle: &Bundle) -> Managed {
    let slot = |bytes: &Vec<u8>| match bytes.is_empty() {
        true => Some(Slot::Configured),
        false => Some(Slot::Key(Key::new(bytes[..].try_into().ok()?))),
    };
    match bundle.authority.permissive {
        true => Managed::default(),
        false => Managed(bundle.gossip_keys.iter().filter_map(slot).collect()),
    }
}

/// Applies each new bundle to the running gossip.
pub async fn follow(trust: TrustStore, keys: Arc<Keys>) {
    let mut states = trust.watch();
    loop {
        let managed = of(&states.borrow_and_update().bundle);
        keys.manage(managed);
        if states.changed().await.is_err() {
            return;
        }
    }
}
