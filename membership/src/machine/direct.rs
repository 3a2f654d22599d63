//! Direct datagrams: opaque bytes for one member, without acknowledgement or retransmission.
//!
//! They share the envelope's encryption and replay window. Each also names the receiver and its generation, so a
//! recording has no effect on another member or after a restart. Release 0.1.0 skips the section as unknown.

use bytes::Bytes;
use prost::Message;
use shoal_api::NodeId;

use super::Membership;
use crate::io::Output;
use crate::limits;
use crate::runtime::{Phase, Timer};
use crate::wire::{Life, kind, proto};

impl Membership {
    /// Sends to the member's last known address, whatever its status. If the member is unknown, the seeds are asked
    /// again soon: a site that boots while it is split forms separate groups.
    pub(super) fn send_direct(&mut self, to: NodeId, bytes: Bytes) {
        let sendable = self.rt.phase != Phase::Ended
            && to != self.config.id
            && bytes.len() <= limits::DIRECT_BYTES;
        if !sendable {
            return;
        }
        let Some(row) = self.table.get(to) else {
            if !self.seeds.is_empty() {
                (self.rt.schedule).hasten(self.rt.now + self.rt.timing.join, Timer::Join);
            }
            return;
        };
        let address = row.member().gossip;
        let direct = proto::Direct {
            to: Some(row.life().into()),
            bytes,
        };
        debug_assert!(direct.encoded_len() <= limits::DIRECT_BYTES + limits::LIFE_BYTES + 5);
        self.rt.send_message(address, kind::DIRECT, &direct);
    }

    pub(super) fn on_direct(&mut self, from: NodeId, to: Life, bytes: Bytes) {
        if to.node == self.config.id && to.generation == self.config.generation {
            self.rt.emit(Output::Direct { from, bytes });
        }
    }
}
