//! Asks a member where a node runs, without joining the cluster.
//!
//! The question is a hello from a throwaway node id, so it cannot supersede the node that it is about. Release 0.1
//! ignores the sought id, but still answers with its own identity.

use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use prost::Message as _;
use shoal_api::{Generation, NodeId, Prng};

use crate::members::Table;
use crate::runtime::{Runtime, Via};
use crate::wire::{Carrier, Cipher, EncryptionConfig, Identity, Label, Life, Writer, kind, proto};

/// A member's answer about the sought node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// The member is that node.
    Here,
    /// The member knows the node.
    At {
        /// The node's gossip address.
        address: SocketAddr,
        /// Whether the member considers the node alive.
        is_up: bool,
    },
    /// The member does not know the node.
    Unknown,
}

/// Encodes the question and decodes the answers. Both fit a datagram and a stream frame.
#[derive(Debug)]
pub struct Locator {
    cipher: Cipher,
    sought: NodeId,
    asker: NodeId,
    challenge: u64,
    asked: u32,
}

impl Locator {
    /// A locator of `sought`. `entropy` must come from the operating system, because it determines the nonces.
    pub fn new(label: Label, secrecy: EncryptionConfig, sought: NodeId, entropy: u128) -> Locator {
        let mut rng = Prng::new((entropy >> 64) as u64);
        Locator {
            cipher: Cipher::new(label, secrecy, entropy as u64),
            sought,
            asker: NodeId(rng.next_u128().max(1)),
            challenge: rng.next_u64(),
            asked: 0,
        }
    }

    /// The next packet to send. Successive packets try the keys of the keyring in turn.
    pub fn question(&mut self) -> Bytes {
        let generation = Generation(1);
        let life = |node| {
            proto::Life::from(Life {
                node,
                generation,
                version: 1,
            })
        };
        // The answer goes to the packet's source, so this address is never used.
        let identity = Identity::new(self.asker, generation, (Ipv4Addr::LOCALHOST, 1).into());
        let hello = proto::Hello {
            identity: identity.to_bytes(),
            name: format!("locator-{:x}", self.challenge),
            challenge: self.challenge,
            seeks: Some(life(self.sought)),
        };
        self.cipher.select_key(self.asked);
        self.asked = self.asked.wrapping_add(1);
        let mut writer = Writer::new(&self.cipher, Carrier::Datagram);
        writer.message(kind::SENDER, &life(self.asker));
        writer.message(kind::HELLO, &hello);
        writer.finish(&mut self.cipher)
    }

    /// Decodes a packet; `None` if it is no answer to this locator.
    pub fn answer(&self, packet: &Bytes) -> Option<Location> {
        let sections = self.cipher.open(Carrier::Frame, packet).ok()?.sections;
        let section = sections.into_iter().find(|one| one.kind == kind::WELCOME)?;
        let welcome = proto::Welcome::decode(section.body).ok()?;
        if welcome.challenge != self.challenge {
            return None;
        }
        if Identity::decode_all(&welcome.identity)?.node == self.sought {
            return Some(Location::Here);
        }
        let sought = Identity::decode_all(&welcome.sought);
        Some(sought.map_or(Location::Unknown, |sought| Location::At {
            address: sought.address(),
            is_up: welcome.sought_is_up,
        }))
    }
}

/// Answers a [`Locator`].
pub(crate) fn answer(rt: &mut Runtime, table: &Table, to: Via, sought: NodeId, challenge: u64) {
    let row = table.get(sought);
    let welcome = proto::Welcome {
        identity: table.me().identity().to_bytes(),
        challenge,
        holder: None,
        sought: row.map(|row| row.identity().to_bytes()).unwrap_or_default(),
        sought_is_up: row.is_some_and(|row| row.is_up()),
    };
    rt.send_message(to, kind::WELCOME, &welcome);
}
