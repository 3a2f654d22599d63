//! The agent's end of a tunnel: a connection that it opens so that a master can send it HTTP requests.

use std::io;

use bytes::Bytes;
use shoal_api::session::Tunnel;

use crate::Stream;

/// Opens the tunnel that a master has requested.
///
/// # Errors
/// The master cannot be reached, or refuses the connection.
pub async fn dial(me: &crate::Identity, tunnel: &Tunnel) -> io::Result<Stream> {
    let purpose = shoal_auth::purpose::Purpose::Tunnel;
    let dialled = crate::dial(me, &tunnel.to, purpose).await;
    let mut connection = dialled.map_err(io::Error::other)?;
    let number = Bytes::copy_from_slice(&tunnel.number.to_be_bytes());
    connection.writer.write(&mut vec![number]).await?;
    connection.into_stream()
}
