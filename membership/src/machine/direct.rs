//! Direct datagrams: opaque bytes for one member, without acknowledgement or retransmission.
//!
//! They share the envelope's encryption and replay window. Each also names the receiver and its generation, so a
//! recording has no effect on another member or after a restart. Release 0.1.0 skips the section as unknown.

use bytes::Bytes;
use prost::Message;
use shoal_api::NodeId;

use crate::io::Output;
use crate::limits;
use crate::machine::{Membership, Phase};
use crate::runtime::schedule::Timer;
use crate::wire::message::{Life, kind, wire};

impl Membership {
    /// Sends to the member's last known address, whatever its status. If the member is unknown, the seeds are asked
    /// again soon: a site that boots while it is split forms separate groups.
    pub(crate) fn send_direct(&mut self, to: NodeId, bytes: Bytes) {
        let sendable = self.phase != Phase::Ended
            && to != self.config.id
            && bytes.len() <= limits::DIRECT_BYTES;
        if !sendable {
            return;
        }
        let Some(row) = self.table.get(to) else {
            if !self.seeds.is_empty() {
                (self.schedule).hasten(self.now + self.timing.join, Timer::Join);
            }
            return;
        };
        let address = row.member().gossip;
        let direct = wire::Direct {
            to: Some(row.life().into()),
            bytes,
        };
        debug_assert!(direct.encoded_len() <= limits::DIRECT_BYTES + limits::LIFE_BYTES + 5);
        self.send_message(address, kind::DIRECT, &direct);
    }

    pub(crate) fn take_direct(&mut self, from: NodeId, to: Life, bytes: Bytes) {
        if to.node == self.config.id && to.generation == self.config.generation {
            self.outputs.push_back(Output::Direct { from, bytes });
        }
    }
}
