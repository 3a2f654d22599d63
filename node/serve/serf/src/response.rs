//! Encodes responses: a MessagePack header, and a body if the command has one.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use serde::Serialize;
use shoal_api::member::{Member, MemberStatus, Tags};

/// A response, or one record of a stream.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// Empty on success.
    pub error: String,
    pub body: Option<Body>,
}

#[derive(Debug, Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
pub(crate) enum Body {
    /// Follows an error where the client expects a body.
    Empty {},
    Members {
        members: Vec<SerfMember>,
    },
    Joined {
        num: usize,
    },
    Stats(BTreeMap<&'static str, BTreeMap<String, String>>),
    Coordinate {
        coord: Coordinate,
        ok: bool,
    },
    Keys {
        messages: BTreeMap<String, String>,
        keys: BTreeMap<String, usize>,
        num_nodes: usize,
        num_err: usize,
        num_resp: usize,
    },
    Log {
        log: String,
    },
    MemberEvent {
        event: &'static str,
        members: Vec<SerfMember>,
    },
    UserEvent {
        event: &'static str,
        l_time: u64,
        name: String,
        payload: Bytes,
        coalesce: bool,
    },
    QueryEvent {
        event: &'static str,
        #[serde(rename = "ID")]
        id: u64,
        l_time: u64,
        name: String,
        payload: Bytes,
    },
    QueryProgress {
        #[serde(rename = "Type")]
        kind: &'static str,
        from: String,
        payload: Option<Bytes>,
    },
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Coordinate {
    pub vec: Vec<f64>,
    pub error: f64,
    pub adjustment: f64,
    pub height: f64,
}

/// A member. Its versions are 0, because it speaks no version of Serf's gossip protocol.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SerfMember {
    pub name: String,
    addr: Bytes,
    port: u16,
    pub tags: Tags,
    pub status: &'static str,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl From<&Member> for SerfMember {
    fn from(member: &Member) -> SerfMember {
        SerfMember {
            name: member
                .name
                .as_ref()
                .map_or_else(|| member.id.to_string(), ToString::to_string),
            addr: match member.gossip.ip() {
                IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
                IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
            },
            port: member.gossip.port(),
            tags: member.tags.clone(),
            status: match member.status {
                MemberStatus::Alive | MemberStatus::Suspect => "alive",
                MemberStatus::Leaving => "leaving",
                MemberStatus::Left => "left",
                MemberStatus::Failed => "failed",
            },
            ..SerfMember::default()
        }
    }
}

impl From<Body> for Response {
    fn from(body: Body) -> Response {
        Response {
            error: String::new(),
            body: Some(body),
        }
    }
}

impl Response {
    pub fn encode(&self, seq: u64) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Header<'a> {
            seq: u64,
            error: &'a str,
        }
        let mut bytes = rmp_serde::to_vec_named(&Header {
            seq,
            error: &self.error,
        })
        .expect("a header is plain data");
        if let Some(body) = &self.body {
            rmp_serde::encode::write_named(&mut bytes, body).expect("a body is plain data");
        }
        bytes
    }
}
