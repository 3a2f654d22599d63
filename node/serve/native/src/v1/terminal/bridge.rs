//! Translates between the messages of a WebSocket and the frames of an agent's exec session.

use std::future::poll_fn;
use std::pin::Pin;

use futures_core::Stream as _;
use futures_sink::Sink as _;
use shoal_client::exec::{self, Frame, Frames, Outcome};
use shoal_client::limits::{EXEC_ALIVE, EXEC_FRAME_BYTES, EXEC_PIECES, EXEC_SILENCE};
use shoal_host::failure::ErrorCode;
use shoal_v1::responses::ErrorBody;
use shoal_v1::tasks::{TaskExit, TerminalControl, TerminalEnd};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_websockets::{Limits, Message, ServerBuilder, WebSocketStream};

/// The client's end of a terminal.
pub(super) struct Socket<S>(WebSocketStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Socket<S> {
    /// `stream` has completed its handshake.
    pub(super) fn new(stream: S) -> Socket<S> {
        let limits = Limits::default().max_payload_len(Some(EXEC_FRAME_BYTES));
        Socket(ServerBuilder::new().limits(limits).serve(stream))
    }

    /// Connects the client to a command. Returns the last message, or `None` if the client is gone.
    pub(super) async fn bridge(
        &mut self,
        agent: impl AsyncRead + AsyncWrite,
    ) -> Option<TerminalEnd> {
        let (reader, mut writer) = tokio::io::split(agent);
        let (input, mut queued) = mpsc::channel(EXEC_PIECES);
        // Input is written concurrently, so that output flows while the command does not read.
        let feed = async {
            while let Some(frame) = queued.recv().await {
                // The reader reports a closed connection, after the frames that preceded it.
                let _closed = exec::write(&mut writer, &frame).await;
            }
        };
        tokio::select! {
            end = self.relay(Frames::new(reader, &[]), &input) => end,
            () = feed => None,
        }
    }

    async fn relay(
        &mut self,
        mut output: Frames<impl AsyncRead + Unpin>,
        input: &mpsc::Sender<Frame>,
    ) -> Option<TerminalEnd> {
        let (mut is_paused, mut heard) = (false, Instant::now());
        let mut pings = interval(EXEC_ALIVE);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Ignore a pause while the input queue is full: the client's message to resume could
            // not be read, and the session would deadlock.
            let reads_output = !is_paused || input.capacity() == 0;
            let next = async { Some((input.reserve().await.ok()?, self.receive().await?)) };
            tokio::select! {
                next = next => match next? {
                    (_, Err(why)) => return Some(error(format!("invalid message: {why}"))),
                    (slot, Ok(Request::Forward(frame))) => slot.send(frame),
                    (_, Ok(Request::Pause(pause))) => (is_paused, heard) = (pause, Instant::now()),
                },
                frame = output.next(), if reads_output => {
                    match frame {
                        Ok(Some(Frame::Output(bytes) | Frame::Errors(bytes))) => {
                            self.send(Message::binary(bytes)).await?;
                        }
                        Ok(Some(Frame::Alive | Frame::Taken)) => {}
                        Ok(Some(Frame::Ended(outcome))) => return Some(end_of(outcome)),
                        Ok(Some(Frame::Input(_) | Frame::Resized(_) | Frame::Signal(_)) | None)
                        | Err(_) => return Some(agent_lost()),
                    }
                    heard = Instant::now();
                }
                _ = pings.tick() => {
                    if !is_paused && heard.elapsed() > EXEC_SILENCE {
                        return Some(agent_lost());
                    }
                    // A write finds a client that has vanished, and keeps proxies from closing an idle connection.
                    self.send(Message::ping("")).await?;
                }
            }
        }
    }

    /// Sends the last message, and waits for the client to close.
    pub(super) async fn close(mut self, end: Option<TerminalEnd>) {
        if let Some(end) = end {
            let text = serde_json::to_string(&end).expect("a message is plain data");
            self.send(Message::text(text)).await;
        }
        let _gone = poll_fn(|context| Pin::new(&mut self.0).poll_close(context)).await;
    }

    /// The next request, or `None` if the client is gone. Safe to cancel.
    async fn receive(&mut self) -> Option<serde_json::Result<Request>> {
        loop {
            let next = poll_fn(|context| Pin::new(&mut self.0).poll_next(context)).await;
            let message = next?.ok().filter(|message| !message.is_close())?;
            if let Some(text) = message.as_text() {
                return Some(serde_json::from_str(text).map(|control| match control {
                    TerminalControl::Resize(size) => Request::Forward(Frame::Resized(size)),
                    TerminalControl::Pause(pause) => Request::Pause(pause),
                }));
            }
            // An empty frame would close the command's input.
            if message.is_binary() && !message.as_payload().is_empty() {
                let frame = Frame::Input(message.into_payload().into());
                return Some(Ok(Request::Forward(frame)));
            }
        }
    }

    /// Returns `None` if the client is gone.
    async fn send(&mut self, message: Message) -> Option<()> {
        let mut sink = Pin::new(&mut self.0);
        let ready = poll_fn(|context| sink.as_mut().poll_ready(context)).await;
        ready
            .and_then(|()| sink.as_mut().start_send(message))
            .ok()?;
        let flushed = poll_fn(|context| sink.as_mut().poll_flush(context)).await;
        flushed.ok()
    }
}

/// A message of the client.
enum Request {
    Forward(Frame),
    Pause(bool),
}

fn end_of(outcome: Outcome) -> TerminalEnd {
    match outcome {
        Outcome::Code(code) => TerminalEnd::Exit(TaskExit::Code(code)),
        Outcome::Signal(signal) => TerminalEnd::Exit(TaskExit::Signal(signal)),
        Outcome::Failed(why) => error(why),
    }
}

pub(super) fn agent_lost() -> TerminalEnd {
    error("the connection to the task's agent was lost".to_owned())
}

pub(super) fn error(error: String) -> TerminalEnd {
    TerminalEnd::Error(ErrorBody {
        error,
        code: ErrorCode::Failed.as_str().to_owned(),
        ..ErrorBody::default()
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use shoal_client::exec::Size;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;

    const TEXT: u8 = 0x81;
    const BINARY: u8 = 0x82;
    const PING: u8 = 0x89;

    /// The client's end, the agent's end, and the bridge between them.
    fn session() -> (DuplexStream, DuplexStream, JoinHandle<Option<TerminalEnd>>) {
        let ((client, near), (agent, far)) = (duplex(1024), duplex(1024));
        let bridge = tokio::spawn(async move { Socket::new(near).bridge(far).await });
        (client, agent, bridge)
    }

    /// Sends a short message with a mask of zeros.
    async fn send(client: &mut DuplexStream, kind: u8, payload: &str) {
        let head = [
            kind,
            0x80 | u8::try_from(payload.len()).unwrap(),
            0,
            0,
            0,
            0,
        ];
        let frame = [&head, payload.as_bytes()].concat();
        client.write_all(&frame).await.unwrap();
    }

    async fn receive(client: &mut DuplexStream) -> (u8, Vec<u8>) {
        loop {
            let kind = client.read_u8().await.unwrap();
            let mut payload = vec![0; client.read_u8().await.unwrap().into()];
            client.read_exact(&mut payload).await.unwrap();
            if kind != PING {
                return (kind, payload);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn input_output_size_and_exit_cross_the_bridge() {
        let (mut client, agent, bridge) = session();
        let (reader, mut agent) = tokio::io::split(agent);
        let mut frames = Frames::new(reader, &[]);
        send(&mut client, TEXT, r#"{"pause":true}"#).await;
        send(&mut client, BINARY, "").await;
        send(&mut client, BINARY, "ls\r").await;
        send(&mut client, TEXT, r#"{"resize":{"columns":9,"rows":3}}"#).await;
        let (columns, rows) = (9, 3);
        for frame in [
            Frame::Input("ls\r".into()),
            Frame::Resized(Size { columns, rows }),
        ] {
            assert_eq!(frames.next().await.unwrap(), Some(frame));
        }
        for frame in [
            Frame::Output(Bytes::from("a")),
            Frame::Ended(Outcome::Code(3)),
        ] {
            exec::write(&mut agent, &frame).await.unwrap();
        }
        assert!(
            timeout(2 * EXEC_SILENCE, receive(&mut client))
                .await
                .is_err()
        );
        send(&mut client, TEXT, r#"{"pause":false}"#).await;
        assert_eq!(receive(&mut client).await, (BINARY, b"a".to_vec()));
        let exit = TerminalEnd::Exit(TaskExit::Code(3));
        assert_eq!(bridge.await.unwrap(), Some(exit));
    }

    #[tokio::test(start_paused = true)]
    async fn either_side_ends_the_session() {
        let (_client, _silent_agent, bridge) = session();
        assert_eq!(bridge.await.unwrap(), Some(agent_lost()));

        let (client, mut agent, bridge) = session();
        drop(client);
        assert_eq!(bridge.await.unwrap(), None);
        assert_eq!(agent.read(&mut [0]).await.unwrap(), 0);

        let (mut client, _agent, bridge) = session();
        send(&mut client, TEXT, "ls").await;
        let Some(TerminalEnd::Error(body)) = bridge.await.unwrap() else {
            panic!("text that is not JSON was accepted");
        };
        assert!(body.error.starts_with("invalid message"), "{body:?}");
    }
}
