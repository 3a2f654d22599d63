//! Tracks the protocol of each agent connection, so that an old agent receives only messages that it can decode.

use std::collections::BTreeMap;

use shoal_api::Protocol;

use crate::input::Conn;

/// The negotiated protocol of each agent connection.
#[derive(Debug, Default)]
pub(crate) struct Protocols(BTreeMap<Conn, Protocol>);

impl Protocols {
    pub(crate) fn opened(&mut self, conn: Conn, protocol: Protocol) {
        self.0.insert(conn, protocol);
    }

    pub(crate) fn closed(&mut self, conn: Conn) {
        self.0.remove(&conn);
    }

    /// Whether the agent on this connection can decode a message that needs the given protocol.
    pub(crate) fn allows(&self, conn: Conn, needed: Protocol) -> bool {
        needed == Protocol::FIRST || self.0.get(&conn).is_some_and(|spoken| needed <= *spoken)
    }
}
