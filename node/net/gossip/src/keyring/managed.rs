//! The gossip keys that the masters of a TLS cluster distribute.

use shoal_membership::limits::KEYS;
use shoal_membership::{EncryptionConfig, Key, Keyring, Policy};

/// One entry of a [`Managed`] keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slot {
    /// A key from the masters.
    Key(Key),
    /// The node's own keys and `gossip_encryption`, from before the migration to TLS.
    Configured,
}

/// The keyring that the masters prescribe, primary slot first. An empty one prescribes nothing.
///
/// A migration rotates [`Slot::Configured`] out like any other key: `[Configured, K]`, `[K, Configured]`, `[K]`.
/// For plaintext gossip these are the steps `incoming`, `outgoing` and `required`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Managed(pub Vec<Slot>);

impl Managed {
    /// Whether the masters prescribe a key, so that the node may not change its keyring.
    pub fn is_active(&self) -> bool {
        self.0.iter().any(|slot| *slot != Slot::Configured)
    }

    /// Whether the node's own keys and policy still matter.
    pub fn uses_configured(&self) -> bool {
        self.0.is_empty() || self.0.contains(&Slot::Configured)
    }

    /// The keys and the policy of a node whose own ones are `own`.
    pub fn secrecy(&self, own: &EncryptionConfig) -> EncryptionConfig {
        if !self.is_active() {
            return own.clone();
        }
        let configured = own.keyring().map_or(&[][..], Keyring::keys);
        let configured = &configured[..configured.len().min(KEYS.saturating_sub(self.0.len()))];
        let keys = self.0.iter().flat_map(|slot| match slot {
            Slot::Key(key) => std::slice::from_ref(key),
            Slot::Configured => configured,
        });
        let ring = Keyring::of(keys.take(KEYS).cloned()).expect("it has 1 to KEYS keys");
        let policy = if !self.uses_configured() || !own.policy().accepts_plaintext() {
            Policy::Required
        } else if self.0[0] == Slot::Configured && !own.policy().encrypts() {
            Policy::Incoming
        } else {
            Policy::Outgoing
        };
        EncryptionConfig::new(policy, Some(ring)).expect("it has a key")
    }
}

#[cfg(test)]
mod tests {
    use shoal_auth::key_text::generate;

    use super::*;

    /// Whether `to` accepts what `from` sends.
    fn reaches(from: &EncryptionConfig, to: &EncryptionConfig) -> bool {
        match from.keyring().filter(|_| from.policy().encrypts()) {
            Some(ring) => to.keyring().is_some_and(|own| own.has(ring.primary())),
            None => to.policy().accepts_plaintext(),
        }
    }

    #[test]
    fn nodes_one_stage_apart_in_a_migration_reach_each_other() {
        let fresh = generate();
        let (key, old) = (Slot::Key(fresh.clone()), Slot::Configured);
        let stages = [
            vec![],
            vec![old.clone(), key.clone()],
            vec![key.clone(), old],
            vec![key],
        ];
        let full = Keyring::of((0..KEYS).map(|_| generate())).unwrap();
        let policies = [
            Policy::Off,
            Policy::Incoming,
            Policy::Outgoing,
            Policy::Required,
        ];
        let keyed =
            policies.map(|policy| EncryptionConfig::new(policy, Some(full.clone())).unwrap());
        for own in keyed.into_iter().chain([EncryptionConfig::default()]) {
            let seen = stages.clone().map(|slots| Managed(slots).secrecy(&own));
            assert_eq!(seen[0], own);
            assert_eq!(
                seen[3],
                EncryptionConfig::required(Keyring::new(fresh.clone()))
            );
            for pair in seen.windows(2) {
                assert!(reaches(&pair[0], &pair[1]), "{pair:?}");
                assert!(reaches(&pair[1], &pair[0]), "{pair:?}");
                assert!(
                    pair[0].policy().accepts_plaintext() || !pair[1].policy().accepts_plaintext()
                );
            }
        }
    }
}
