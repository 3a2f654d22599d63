//! The input and output of a running container, as streams of records.
//!
//! Streaming requests and responses use extra headers for their encoding.

use std::time::Duration;

use bytes::Bytes;

use super::{ContainerPath, check_id};
use crate::codec::Codec;
use crate::negotiate;
use crate::proto::v1;
use crate::proto::v1::agent::call::attach_container_input::Type as Attach;
use crate::proto::v1::agent::call::{AttachContainerInput, Type as CallType};
use crate::proto::v1::agent::process_io::control::{Heartbeat, Type as ControlType};
use crate::proto::v1::agent::process_io::data::Type as DataType;
use crate::proto::v1::agent::process_io::{Control, Data, Type};
use crate::proto::v1::agent::{Call, ProcessIo};
use crate::record_io;
use crate::refusal::Refusal;

/// The type of a body that is a stream of records.
pub const RECORDS: &str = "application/recordio";
/// The interval between heartbeats on an output stream. Source: Mesos.
pub const HEARTBEAT: Duration = Duration::from_secs(30);

/// The size of a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Lines.
    pub rows: u16,
    /// Characters in a line.
    pub columns: u16,
}

impl Window {
    /// The default size of a terminal. Ours: the traditional 80 by 24.
    const USUAL: Window = Window {
        rows: 24,
        columns: 80,
    };

    /// The size in a request, or else the default.
    pub fn of(tty: &v1::TtyInfo) -> Window {
        let narrow = |size: u32| u16::try_from(size).unwrap_or(u16::MAX);
        tty.window_size.map_or(Window::USUAL, |size| Window {
            rows: narrow(size.rows()),
            columns: narrow(size.columns()),
        })
    }
}

/// The encoding of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    /// The encoding of its messages.
    pub codec: Codec,
    /// Whether the client accepts only a RecordIO stream.
    pub records: bool,
}

impl Form {
    /// Negotiates it from the headers `Accept` and `Message-Accept`.
    ///
    /// # Errors
    /// They allow no supported type, or contradict each other.
    pub fn of(accept: Option<&str>, message_accept: Option<&str>) -> Result<Form, Refusal> {
        let plain = negotiate::of_answer(accept);
        if plain.is_err() && negotiate::allows(accept, RECORDS) {
            let codec = negotiate::of_answer(message_accept).map_err(|_| {
                let why = "Expecting 'Message-Accept' to allow application/json or application/x-protobuf";
                Refusal::NotAcceptable(why.to_owned())
            })?;
            return Ok(Form {
                codec,
                records: true,
            });
        }
        let codec = plain?;
        match message_accept {
            Some(_) => Err(Refusal::NotAcceptable(
                "Expecting 'Message-Accept' to be not set for non-streaming responses".to_owned(),
            )),
            None => Ok(Form {
                codec,
                records: false,
            }),
        }
    }

    /// The headers `Content-Type` and `Message-Content-Type` of a stream.
    pub fn headers(self) -> (&'static str, Option<&'static str>) {
        match self.records {
            true => (RECORDS, Some(self.codec.media_type())),
            false => (self.codec.media_type(), None),
        }
    }
}

/// Whether a body is a stream of records, by its type.
pub fn is_stream(content_type: Option<&str>) -> bool {
    let name = content_type.and_then(|value| value.split(';').next());
    name.is_some_and(|name| name.trim().eq_ignore_ascii_case(RECORDS))
}

/// The encoding of such a stream's messages, by the header `Message-Content-Type`.
///
/// # Errors
/// The header is missing, or its type is unsupported.
pub fn codec_of(message_content_type: Option<&str>) -> Result<Codec, Refusal> {
    let Some(value) = message_content_type else {
        let why = "Expecting 'Message-Content-Type' to be set for streaming requests";
        return Err(Refusal::Bad(why.to_owned()));
    };
    negotiate::of_body(Some(value)).map_err(|_| {
        let why = "Expecting 'Message-Content-Type' of application/json or application/x-protobuf";
        Refusal::MediaType(why.to_owned())
    })
}

/// A chunk of a container's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The stream that it was written to.
    pub from: Output,
    /// The data.
    pub bytes: Bytes,
}

/// An output stream of a container. A terminal counts as standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// Encodes a chunk of output as a record.
pub fn written(piece: &Piece, codec: Codec) -> Bytes {
    let kind = match piece.from {
        Output::Stdout => DataType::Stdout,
        Output::Stderr => DataType::Stderr,
    };
    let message = ProcessIo {
        r#type: Some(Type::Data.into()),
        data: Some(Data {
            r#type: Some(kind.into()),
            data: Some(piece.bytes.to_vec()),
        }),
        control: None,
    };
    record_io::frame(&codec.encode(&message))
}

/// A heartbeat record.
pub fn heartbeat(codec: Codec) -> Bytes {
    let nanoseconds = i64::try_from(HEARTBEAT.as_nanos()).expect("it is short");
    let message = ProcessIo {
        r#type: Some(Type::Control.into()),
        data: None,
        control: Some(Control {
            r#type: Some(ControlType::Heartbeat.into()),
            tty_info: None,
            heartbeat: Some(Heartbeat {
                interval: Some(v1::DurationInfo {
                    nanoseconds: Some(nanoseconds),
                }),
            }),
        }),
    };
    record_io::frame(&codec.encode(&message))
}

/// A caller's input for a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Data for standard input. Empty data means end of file, except on a terminal.
    Data(Bytes),
    /// The terminal was resized.
    Resized(Window),
    /// A heartbeat, which has no effect.
    Heartbeat,
}

fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::InvalidOperation {
        api: "agent",
        why: why.into(),
    }
}

fn absent(name: &str) -> Refusal {
    invalid(format!("Expecting '{name}' to be present"))
}

/// A record of a stream that a caller sends.
fn read(record: &[u8], codec: Codec) -> Result<AttachContainerInput, Refusal> {
    let call: Call = codec.decode(record)?;
    match call.r#type() {
        CallType::AttachContainerInput => {}
        CallType::Unknown => return Err(absent("type")),
        other => {
            return Err(Refusal::MediaType(format!(
                "Streaming 'Content-Type' {RECORDS} is not supported for {} call",
                other.as_str_name()
            )));
        }
    }
    call.attach_container_input
        .ok_or_else(|| absent("attach_container_input"))
}

/// Decodes the first record, which names the container.
///
/// # Errors
/// It names no container.
pub fn begins(record: &[u8], codec: Codec) -> Result<ContainerPath, Refusal> {
    let attach = read(record, codec)?;
    if attach.r#type() != Attach::ContainerId {
        let why = "Expecting 'attach_container_input.type' to be CONTAINER_ID";
        return Err(Refusal::Bad(why.to_owned()));
    }
    let id = attach.container_id;
    let id = id.ok_or_else(|| absent("attach_container_input.container_id"))?;
    check_id(&id).map_err(|why| {
        invalid(format!(
            "'attach_container_input.container_id' is invalid: {why}"
        ))
    })?;
    Ok(ContainerPath::of(&id))
}

/// Decodes a later record.
///
/// # Errors
/// It is not valid input.
pub fn input(record: &[u8], codec: Codec) -> Result<Input, Refusal> {
    let attach = read(record, codec)?;
    if attach.r#type() != Attach::ProcessIo {
        let why = "Expecting 'attach_container_input.type' to be 'PROCESS_IO'";
        return Err(Refusal::Bad(why.to_owned()));
    }
    let message = attach.process_io;
    let message = message.ok_or_else(|| absent("attach_container_input.process_io"))?;
    match message.r#type() {
        Type::Unknown => Err(absent("process_io.type")),
        Type::Data => {
            let data = message.data.ok_or_else(|| absent("process_io.data"))?;
            if data.r#type() != DataType::Stdin {
                let why = "Expecting 'process_io.data.type' to be 'STDIN'";
                return Err(Refusal::Bad(why.to_owned()));
            }
            let bytes = data.data.ok_or_else(|| absent("process_io.data.data"))?;
            Ok(Input::Data(Bytes::from(bytes)))
        }
        Type::Control => {
            let control = message.control;
            let control = control.ok_or_else(|| absent("process_io.control"))?;
            match control.r#type() {
                ControlType::Unknown => Err(absent("process_io.control.type")),
                ControlType::Heartbeat => Ok(Input::Heartbeat),
                ControlType::TtyInfo => {
                    let tty = control.tty_info.filter(|tty| tty.window_size.is_some());
                    let tty = tty.ok_or_else(|| absent("tty_info.window_size"))?;
                    Ok(Input::Resized(Window::of(&tty)))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAID: &str = "application/json";

    #[test]
    fn headers_say_how_a_stream_is_written() {
        let form = |accept, message| Form::of(accept, message).map(Form::headers);
        assert_eq!(form(None, None), Ok((SAID, None)));
        assert_eq!(form(Some(SAID), None), Ok((SAID, None)));
        assert_eq!(form(Some(RECORDS), None), Ok((RECORDS, Some(SAID))));
        let protobuf = Codec::Protobuf.media_type();
        assert_eq!(
            form(Some(RECORDS), Some(protobuf)),
            Ok((RECORDS, Some(protobuf)))
        );
        for (accept, message) in [
            (Some(SAID), Some(SAID)),
            (Some("text/html"), None),
            (Some(RECORDS), Some("text/html")),
        ] {
            assert_eq!(form(accept, message).unwrap_err().status(), 406);
        }
        assert!(is_stream(Some("application/recordio")) && !is_stream(Some(SAID)));
        assert_eq!(codec_of(None).unwrap_err().status(), 400);
        assert_eq!(codec_of(Some(RECORDS)).unwrap_err().status(), 415);
        assert_eq!(codec_of(Some(protobuf)), Ok(Codec::Protobuf));
    }

    #[test]
    fn output_is_written_as_mesos_writes_it() {
        let piece = Piece {
            from: Output::Stdout,
            bytes: Bytes::from_static(b"from-session\n"),
        };
        // Source: a recorded session.
        let record = "70\n{\"type\":\"DATA\",\"data\":{\"type\":\"STDOUT\",\"data\":\"ZnJvbS1zZXNzaW9uCg==\"}}";
        assert_eq!(written(&piece, Codec::Json), record.as_bytes());
        let beat = String::from_utf8(heartbeat(Codec::Json).to_vec()).unwrap();
        assert!(beat.contains(r#""heartbeat":{"interval":{"nanoseconds":30000000000}}"#));
    }

    fn part(rest: &str) -> String {
        format!(r#"{{"type":"ATTACH_CONTAINER_INPUT","attach_container_input":{{{rest}}}}}"#)
    }

    #[test]
    fn input_is_read_as_clients_send_it() {
        let first =
            part(r#""type":"CONTAINER_ID","container_id":{"value":"a","parent":{"value":"b"}}"#);
        let path = begins(first.as_bytes(), Codec::Json).unwrap();
        assert_eq!(path.to_string(), "b.a");
        let io = |rest: &str| {
            let record = part(&format!(r#""type":"PROCESS_IO","process_io":{{{rest}}}"#));
            input(record.as_bytes(), Codec::Json)
        };
        let data = io(r#""type":"DATA","data":{"type":"STDIN","data":"bHM="}"#);
        assert_eq!(data, Ok(Input::Data(Bytes::from_static(b"ls"))));
        let end = io(r#""type":"DATA","data":{"type":"STDIN","data":""}"#);
        assert_eq!(end, Ok(Input::Data(Bytes::new())));
        let beat = io(r#""type":"CONTROL","control":{"type":"HEARTBEAT","heartbeat":{}}"#);
        assert_eq!(beat, Ok(Input::Heartbeat));
        let size = r#""tty_info":{"window_size":{"rows":5,"columns":70000}}"#;
        let size = io(&format!(
            r#""type":"CONTROL","control":{{"type":"TTY_INFO",{size}}}"#
        ));
        let window = Window {
            rows: 5,
            columns: u16::MAX,
        };
        assert_eq!(size, Ok(Input::Resized(window)));
        for bad in [
            "",
            r#""type":"DATA""#,
            r#""type":"DATA","data":{"type":"STDOUT","data":""}"#,
            r#""type":"CONTROL","control":{"type":"TTY_INFO","tty_info":{}}"#,
        ] {
            assert_eq!(io(bad).unwrap_err().status(), 400, "{bad}");
        }
        assert_eq!(
            input(first.as_bytes(), Codec::Json).unwrap_err().status(),
            400
        );
        let other = begins(br#"{"type":"GET_HEALTH"}"#, Codec::Json);
        assert_eq!(other.unwrap_err().status(), 415);
    }
}
