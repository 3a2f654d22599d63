//! The framing of a lane stream: each message follows its length, as four bytes in network order.

use std::io;

use shoal_lanes::limits::MESSAGE_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufWriter};
use tokio::sync::mpsc;

/// The name of the protocol in the `Upgrade` header.
pub const PROTOCOL: &str = "shoal-lane";

/// Reads one message.
pub async fn read(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = reader.read_u32().await? as usize;
    if length > MESSAGE_BYTES {
        let why = format!("a message has more than {MESSAGE_BYTES} bytes");
        return Err(io::Error::other(why));
    }
    let mut bytes = vec![0; length];
    reader.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Writes messages until their channel closes. Messages that are ready together share a packet.
pub async fn write_all<T>(
    writer: impl AsyncWrite + Unpin,
    mut messages: mpsc::Receiver<T>,
    encode: fn(T) -> Vec<u8>,
) -> io::Result<()> {
    let mut writer = BufWriter::new(writer);
    while let Some(message) = messages.recv().await {
        let bytes = encode(message);
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        writer.write_u32(length).await?;
        writer.write_all(&bytes).await?;
        if messages.is_empty() {
            writer.flush().await?;
        }
    }
    writer.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_arrive_in_order_and_a_large_one_is_refused() {
        let (sender, messages) = mpsc::channel(3);
        for message in [vec![1, 2], Vec::new(), vec![0; MESSAGE_BYTES + 1]] {
            sender.try_send(message).unwrap();
        }
        drop(sender);
        let mut wire = Vec::new();
        write_all(&mut wire, messages, |it| it).await.unwrap();
        let mut reader = &wire[..];
        assert_eq!(read(&mut reader).await.unwrap(), [1, 2]);
        assert_eq!(read(&mut reader).await.unwrap(), [0_u8; 0]);
        let error = read(&mut reader).await.unwrap_err();
        assert!(error.to_string().contains("more than"), "{error}");
    }
}
