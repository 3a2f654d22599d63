//! The client side of the v1 handlers, which this crate calls in process.

use http::StatusCode;
use http_body_util::BodyExt as _;
use shoal_api::Principal;
use shoal_http::reply::{Reply, ReplyBody};
use shoal_mesos::call::Head;
use shoal_mesos::codec::Codec;
use shoal_mesos::record_io::Decoder;

use crate::libprocess::message::Refused;

/// The head of a call in protobuf.
pub(crate) fn head<'a>(stream: Option<&'a str>, principal: Option<&'a Principal>) -> Head<'a> {
    let protobuf = Some(Codec::Protobuf.media_type());
    Head {
        method: "POST",
        content_type: protobuf,
        accept: protobuf,
        stream,
        principal,
    }
}

/// A response that is not a success.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Whether the same call may succeed later.
    pub(crate) is_temporary: bool,
    pub(crate) why: String,
}

impl Failure {
    pub(crate) fn permanent(why: impl ToString) -> Failure {
        Failure {
            is_temporary: false,
            why: why.to_string(),
        }
    }

    pub(crate) fn temporary(why: &str) -> Failure {
        Failure {
            is_temporary: true,
            why: why.to_owned(),
        }
    }
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Refused {
        Refused::dropped(failure.why)
    }
}

/// Passes a successful response on.
pub(crate) async fn succeeded(reply: Reply) -> Result<Reply, Failure> {
    if reply.status().is_success() {
        return Ok(reply);
    }
    let is_temporary = reply.status() == StatusCode::SERVICE_UNAVAILABLE;
    let Ok(body) = reply.into_body().collect().await;
    let why = String::from_utf8_lossy(&body.to_bytes()).trim().to_owned();
    Err(Failure { is_temporary, why })
}

/// The events of a subscription. Dropping it closes the stream.
#[derive(Debug)]
pub(crate) struct Events {
    body: ReplyBody,
    records: Decoder,
}

impl Events {
    pub(crate) fn of(reply: Reply) -> Events {
        Events {
            body: reply.into_body(),
            records: Decoder::new(),
        }
    }

    /// The next event, or `None` at the end of the stream. It is safe to cancel.
    pub(crate) async fn next<Event: prost::Message + Default>(&mut self) -> Option<Event> {
        loop {
            if let Some(record) = self.records.next_record().ok()? {
                return Event::decode(record).ok();
            }
            let Ok(frame) = self.body.frame().await?;
            self.records.push(frame.data_ref()?);
        }
    }
}
